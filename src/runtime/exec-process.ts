import { ownCapabilities } from "./capabilities.ts";
import { findUser, readUserFiles } from "./container-user.ts";
import type { ociConfig } from "./oci-config.ts";

/** An additional program to run in a container. A missing field has the same value as for the container's command. */
export interface ExecInit {
  readonly command: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly user?: string;
  readonly cwd?: string;
  readonly terminal?: boolean;
  /** Gives the program all capabilities of weft. */
  readonly privileged?: boolean;
}

/** How to start a program in a container: run `program args --process FILE id`, where FILE holds `process` as JSON. */
export interface ExecCall {
  readonly program: string;
  readonly args: readonly string[];
  readonly id: string;
  readonly process: object;
}

/**
 * Returns the OCI process description of an additional program. `config` is the text of the container's config.json,
 * and `pid` its running command. Throws INVALID_COMMAND for an unknown user, and when the sandbox's user files cannot
 * be read.
 */
export function execProcess(config: string, pid: number, init: ExecInit): object {
  const { process } = JSON.parse(config) as ReturnType<typeof ociConfig>; // written by the launcher
  const files = readUserFiles(`/proc/${pid}/root`); // checked even without a user, because the runtime reads them
  const user = init.user === undefined ? undefined : findUser(init.user, files);
  const { terminal = false, environment = {} } = init;
  const env = Object.entries({ ...(terminal && { TERM: "xterm" }), ...environment });
  const names =
    init.privileged === true ? ownCapabilities().map((name) => `CAP_${name}`) : process.capabilities.bounding;
  const { uid, gid } = user ?? process.user;
  // The container can rewrite /etc/group at any time, and runc would look up the primary group by name there (see findUser).
  const additionalGids = (user?.groups ?? process.user.additionalGids).filter((id) => id !== gid);
  const held = uid === 0 ? names : [];
  return {
    ...process,
    terminal,
    args: init.command,
    cwd: init.cwd ?? process.cwd,
    env: [
      ...process.env,
      ...(user === undefined ? [] : [`HOME=${user.home}`]),
      ...env.map(([name, value]) => `${name}=${value}`),
    ],
    user: { uid, gid, additionalGids },
    capabilities: { bounding: names, permitted: held, effective: held },
  };
}
