import { shellQuote, WeftError } from "../../core/index.ts";
import { shorten } from "../messages/printable.ts";
import { destinationOf, type SshAddress, sshAddressText, sshLine } from "./ssh-address.ts";

/** How the ssh process exited. */
export interface SshExit {
  /** 255 if ssh itself failed, else the remote exit code (ssh(1)). Undefined if killed by a signal. */
  readonly status: number | undefined;
  /** The tail of stderr, from both ssh and the remote command. */
  readonly errors: string;
}

/** Condenses the last lines of a process's output into one short line for an error message. */
export function lastLines(output: string, lines = 1): string {
  const all = output.split(/[\r\n]+/).filter((line) => line.trim() !== "");
  return shorten(all.slice(-lines).join("; "), 300 * lines).replace(/\.$/, "");
}

/** Builds the error for an SSH session that ended before the remote command was ready. */
export function loginFailure(address: SshAddress, exit: SshExit, output: string): WeftError {
  return new WeftError("SSH_FAILED", sshProblem(address, exit) ?? remoteProblem(address, exit, output));
}

/** Whether ssh failed because BatchMode suppressed a password, passphrase or host key prompt. */
export function needsPrompt({ status, errors }: SshExit): boolean {
  const isRefused = /Permission denied \(|Host key verification failed/.test(errors);
  return status === 255 && isRefused && !errors.includes("HOST IDENTIFICATION HAS CHANGED");
}

/** Builds the error for an established SSH connection that dropped. */
export function connectionFailure(address: SshAddress, { errors }: SshExit): WeftError {
  const reason = lastLines(errors);
  return new WeftError(
    "SSH_FAILED",
    `lost the SSH connection to ${destinationOf(address)}${reason && ` (${reason})`}`,
  );
}

function sshProblem(address: SshAddress, { status, errors }: SshExit): string | undefined {
  const { host } = address;
  if (errors.startsWith("spawn ssh ENOENT"))
    return `cannot connect to ${host}: ssh not found. Install the OpenSSH client`;
  if (status === undefined) return `SSH login to ${host} was canceled`;
  if (status !== 255) return undefined;
  if (errors.includes("HOST IDENTIFICATION HAS CHANGED")) {
    const [, location = "your known_hosts"] = /^Offending .* in (\S+)/m.exec(errors) ?? [];
    const [, name = host] = /^Host key for (\S+) has changed/m.exec(errors) ?? [];
    return `the host key for ${host} does not match the one in ${location}. Another machine may be impersonating it. If the host was reinstalled, remove the old key with \`ssh-keygen -R ${shellQuote(name)}\``;
  }
  if (errors.includes("Host key verification failed"))
    return `unknown SSH host key for ${host}. Run \`${sshLine(address)}\` in a terminal and verify the fingerprint`;
  if (/Permission denied \(|Too many authentication failures/.test(errors))
    return `SSH authentication to ${host} failed (${lastLines(errors)}). Check your username and key with \`${sshLine(address)}\``;
  return `cannot reach ${host} over SSH: ${lastLines(errors).replace(/^ssh: /, "") || "the connection was closed"}`;
}

function remoteProblem(address: SshAddress, { status, errors }: SshExit, output: string): string {
  const { host } = address;
  const plain = sshAddressText({ ...address, socket: undefined, usesSudo: false }).slice("ssh://".length);
  const reason = lastLines(errors) || lastLines(output);
  if (/\bweft\b.*not found|not found: weft|Unknown command.* weft/i.test(errors))
    return `weft is not installed on ${host}. Install it with \`weft node add ${plain}\`, adding --init if it is the cluster's first server`;
  if (/\bsudo\b/.test(reason))
    return `${destinationOf(address)} is not root and cannot use sudo without a password (${reason}). Log in as root, or enable passwordless sudo in sudoers`;
  return `cannot run commands on ${host}: the SSH session exited with code ${status}${reason && ` (${reason})`}`;
}
