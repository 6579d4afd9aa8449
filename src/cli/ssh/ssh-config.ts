import { readFileSync, rmSync, statSync } from "node:fs";
import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";

/** The user's effective SSH configuration for a host. */
export interface SshConfig {
  /** All settings, as `ssh -G` prints them. */
  readonly text: string;
  /** The values of IdentityFile and CertificateFile. */
  readonly keyFiles: readonly string[];
  /** The resolved HostName. Undefined if ssh isn't installed. */
  readonly hostname: string | undefined;
  /** Whether ProxyJump or ProxyCommand is set. */
  readonly usesProxy: boolean;
  /** True if ControlMaster is on without ControlPersist, so killing ssh would drop other sessions too. */
  readonly isTransientMaster: boolean;
  /** Whether ControlPath is set, so that a session may use an existing connection. */
  readonly hasControlPath: boolean;
  /** Whether the user has set ControlMaster, ControlPath or ControlPersist, even if only to turn it off. */
  readonly hasControlSettings: boolean;
  /** ConnectTimeout in seconds, if set. */
  readonly connectTimeout: number | undefined;
}

export type Variables = Readonly<Record<string, string | undefined>>;

/** Reads the effective configuration with `ssh -G`, which doesn't connect. */
export function sshConfigOf(address: SshAddress, env: Variables): SshConfig {
  const { stdout, stderr } = runSsh(["-G", "-v"], address, env);
  const text = stdout ?? "";
  const files = stderr?.match(/(?<=^debug1: Reading configuration data ).+/gm) ?? [];
  return {
    text,
    keyFiles: text.match(/(?<=^(?:identity|certificate)file ).+/gm) ?? [],
    hostname: /^hostname (\S+)/m.exec(text)?.[1],
    usesProxy: /^proxy(jump|command) /m.test(text),
    isTransientMaster: /^controlmaster (?!false)/m.test(text) && /^controlpersist no$/m.test(text),
    hasControlPath: /^controlpath /m.test(text),
    hasControlSettings:
      /^control(path |master (?!false)|persist (?!no))/m.test(text) || files.some(disablesSharing),
    connectTimeout: Number(/^connecttimeout (\d+)/m.exec(text)?.[1]) || undefined,
  };
}

/** `ssh -G` prints the same for "off" as for "not set", so only a configuration file shows the difference. */
function disablesSharing(file: string): boolean {
  const text = statSync(file, { throwIfNoEntry: false })?.isFile() ? readFileSync(file, "utf8") : "";
  return /^\s*Control(Master|Path|Persist)[\s="]+(no|none|false)\b/im.test(text);
}

/** Keeps new sessions from using a control master, which exits once its current sessions end. */
export function retireControlMaster(socket: string, address: SshAddress, env: Variables): void {
  runSsh(["-O", "stop", "-S", socket], address, env, 1000);
  rmSync(socket, { force: true }); // in case the master is dead or suspended
}

/** Whether a control master is running for the host. It outlives a host that has lost power. */
export function hasControlMaster(address: SshAddress, env: Variables): boolean {
  return runSsh(["-O", "check"], address, env).status === 0;
}

function runSsh(options: readonly string[], address: SshAddress, env: Variables, timeout = 30_000) {
  const { spawnSync } = process.getBuiltinModule("node:child_process"); // lazy, to keep plugin startup fast
  const args = [...options, ...portOptionOf(address), "--", destinationOf(address)];
  return spawnSync("ssh", args, { env, encoding: "utf8", timeout });
}
