import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";

/** The user's effective SSH configuration for a host. */
export interface SshConfig {
  /** The resolved HostName. Undefined if ssh isn't installed. */
  readonly hostname: string | undefined;
  /** Whether ProxyJump or ProxyCommand is set. */
  readonly usesProxy: boolean;
  /** True if ControlMaster is on without ControlPersist, so killing ssh would drop other sessions too. */
  readonly isTransientMaster: boolean;
}

/** Reads the effective configuration with `ssh -G`, which doesn't connect. */
export function sshConfigOf(
  address: SshAddress,
  env: Readonly<Record<string, string | undefined>>,
): SshConfig {
  const { spawnSync } = process.getBuiltinModule("node:child_process"); // lazy, to keep plugin startup fast
  const args = ["-G", ...portOptionOf(address), "--", destinationOf(address)];
  const text = spawnSync("ssh", args, { env, encoding: "utf8" }).stdout ?? "";
  return {
    hostname: /^hostname (\S+)/m.exec(text)?.[1],
    usesProxy: /^proxy(jump|command) /m.test(text),
    isTransientMaster: /^controlmaster (?!false)/m.test(text) && /^controlpersist no$/m.test(text),
  };
}
