import { architectureOf, WeftError } from "../../core/index.ts";
import { localHost } from "../contexts/selected-daemon.ts";
import type { RootShell } from "./root-shell.ts";
import { entryPoint } from "./weft-package.ts";

/** Packages are staged on the destination filesystem, because /tmp may be small or mounted noexec. */
export const stagingPrefix = "/usr/lib/weft-staging.";

/**
 * Shell snippet that waits for any install still running after a dropped connection. The lock file is
 * root-only, because anyone who can open it can hold the lock.
 */
export const takeInstallLock = `umask 077; exec 9> /run/weft-install.lock; umask 022
  flock --wait 600 9 || { echo "another installation has held /run/weft-install.lock for ten minutes"; exit 1; }`;

/** Cluster membership as reported by `weft info`. */
export interface HostMembership {
  readonly NodeId?: string | undefined;
  readonly NodeRole?: string | undefined;
}

/** The state of a host before `weft node add` changes it. */
export interface InspectedHost {
  /** Debian architecture name, such as amd64. */
  readonly architecture: string;
  readonly freeBytes: number;
  readonly hasApt: boolean;
  /** Whether dpkg owns weft's files. */
  readonly hasDeb: boolean;
  /** Undefined unless weft is fully installed. */
  readonly version: string | undefined;
  /** Empty unless the daemon is running and in a cluster. */
  readonly membership: HostMembership;
}

const script = `
  ${takeInstallLock}
  rm -rf ${stagingPrefix}*
  set +e
  echo "machine=$(uname -m)"
  echo "free=$(df -Pk /usr/lib | { read -r _; read -r _ _ _ free _; echo "$free"; })"
  echo "apt=$(command -v apt-get)"
  echo "deb=$(dpkg-query --showformat '\${db:Status-Status}' --show weft 2> /dev/null)"
  echo "program=$(readlink -e "$(command -v weft)")"
  echo "version=$(weft --version 2> /dev/null)"
  echo "unit=$(systemctl is-active weft.service)"
  echo "info=$(weft --host ${localHost} info --format json 2> /dev/null)"`;

/** Inspects a host and removes stale staging files. Throws HOST_SETUP if unsuitable, or SSH_FAILED. */
export async function inspectHost(shell: Pick<RootShell, "host" | "run">): Promise<InspectedHost> {
  const setupError = (reason: string) => new WeftError("HOST_SETUP", `${shell.host} ${reason}`);
  // Same check as sd_booted(3).
  if ((await shell.run("check for systemd", "test ! -d /run/systemd/system || echo yes")) !== "yes")
    throw setupError("is not running Linux with systemd. Install weft manually and start it with `weft up`");
  const output = await shell.run("inspect the system", script);
  const found = (key: string) => new RegExp(`^${key}=(.*)$`, "m").exec(output)?.[1] ?? "";
  const inInfo = (field: string) => new RegExp(`"${field}":"(\\w+)"`).exec(found("info"))?.[1];
  if (!["", entryPoint].includes(found("program")))
    throw setupError(
      `has a copy of weft that was not installed from a package (${found("program")}). Remove it first`,
    );
  if (found("info") !== "" && found("unit") !== "active")
    throw setupError(
      "is running a weft daemon that is not managed by systemd. Stop it with `weft down` (containers keep running)",
    );
  const hasDeb = !["", "not-installed", "config-files"].includes(found("deb"));
  const isComplete = !hasDeb || found("deb") === "installed";
  return {
    architecture: architectureOf(found("machine")),
    freeBytes: Number(found("free")) * 1024,
    hasApt: found("apt") !== "",
    hasDeb,
    version: isComplete ? parseVersion(found("version")) : undefined,
    membership: { NodeId: inInfo("NodeId"), NodeRole: inInfo("NodeRole") },
  };
}

/** Parses the output of `weft --version`. */
export function parseVersion(output: string): string | undefined {
  return /^weft version (\S+)$/m.exec(output)?.[1];
}
