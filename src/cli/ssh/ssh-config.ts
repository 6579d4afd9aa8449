import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";

/** What the user's configuration of ssh says about a host. */
export interface SshConfig {
  /** The name or address to which ssh connects. Undefined if there is no ssh. */
  readonly hostname: string | undefined;
  /** Whether ssh goes through another machine or program. */
  readonly usesProxy: boolean;
  /** Whether the user's later sessions would use this connection, and end with it. */
  readonly sharesUntilEnd: boolean;
}

/** Asks ssh for its configuration. That makes no connection. */
export function sshConfigOf(
  address: SshAddress,
  env: Readonly<Record<string, string | undefined>>,
): SshConfig {
  const { spawnSync } = process.getBuiltinModule("node:child_process"); // the engines' plugins start sooner without it
  const args = ["-G", ...portOptionOf(address), "--", destinationOf(address)];
  const text = spawnSync("ssh", args, { env, encoding: "utf8" }).stdout ?? "";
  return {
    hostname: /^hostname (\S+)/m.exec(text)?.[1],
    usesProxy: /^proxy(jump|command) /m.test(text),
    sharesUntilEnd: /^controlmaster (?!false)/m.test(text) && /^controlpersist no$/m.test(text),
  };
}
