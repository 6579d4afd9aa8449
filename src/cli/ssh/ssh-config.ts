import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";

/** The user's effective SSH configuration for a host. */
export interface SshConfig {
  /** The resolved HostName. Undefined if ssh isn't installed. */
  readonly hostname: string | undefined;
  /** Whether ProxyJump or ProxyCommand is set. */
  readonly usesProxy: boolean;
  /** True if ControlMaster is on without ControlPersist, so killing ssh would drop other sessions too. */
  readonly isTransientMaster: boolean;
  /** Whether ControlPath is set, so that a session may use an existing connection. */
  readonly hasControlPath: boolean;
  /** ConnectTimeout in seconds, if set. */
  readonly connectTimeout: number | undefined;
}

type Variables = Readonly<Record<string, string | undefined>>;

/** Reads the effective configuration with `ssh -G`, which doesn't connect. */
export function sshConfigOf(address: SshAddress, env: Variables): SshConfig {
  const text = runSsh(["-G"], address, env).stdout ?? "";
  return {
    hostname: /^hostname (\S+)/m.exec(text)?.[1],
    usesProxy: /^proxy(jump|command) /m.test(text),
    isTransientMaster: /^controlmaster (?!false)/m.test(text) && /^controlpersist no$/m.test(text),
    hasControlPath: /^controlpath /m.test(text),
    connectTimeout: Number(/^connecttimeout (\d+)/m.exec(text)?.[1]) || undefined,
  };
}

/** Whether a control master is running for the host. It outlives a host that has lost power. */
export function hasControlMaster(address: SshAddress, env: Variables): boolean {
  return runSsh(["-O", "check"], address, env).status === 0;
}

function runSsh(options: readonly string[], address: SshAddress, env: Variables) {
  const { spawnSync } = process.getBuiltinModule("node:child_process"); // lazy, to keep plugin startup fast
  const args = [...options, ...portOptionOf(address), "--", destinationOf(address)];
  return spawnSync("ssh", args, { env, encoding: "utf8", timeout: 30_000 });
}
