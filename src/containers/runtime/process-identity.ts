import { readFileSync } from "node:fs";
import { tryRead } from "../../core/index.ts";

/** A serializable process identifier that stays unique across PID reuse and reboots. */
export interface ProcessIdentity {
  /** The PID in the host's PID namespace. */
  readonly pid: number;
  /** Start time in clock ticks since boot: field 22 of proc_pid_stat(5). */
  readonly startTicks: number;
  /** The value of /proc/sys/kernel/random/boot_id when the process started. */
  readonly bootId: string;
}

let cachedBootId: string | undefined;

function bootId(): string {
  cachedBootId ??= readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  return cachedBootId;
}

/** Returns the identity of a running or zombie process. Throws ENOENT or ESRCH if it does not exist. */
export function identityOf(pid: number): ProcessIdentity {
  return { pid, startTicks: statOf(pid).startTicks, bootId: bootId() };
}

/** The state of a process. `waitStatus` is encoded as in wait(2). */
export type ProcessState =
  | { readonly state: "running" }
  /** The process has exited but has not been reaped yet. */
  | { readonly state: "zombie"; readonly waitStatus: number }
  | { readonly state: "gone" };

/** Returns the state of a process. Reports "gone" if the PID has been reused. */
export function processState(identity: ProcessIdentity): ProcessState {
  if (identity.bootId !== bootId()) return { state: "gone" };
  const { startTicks, waitStatus } = tryRead(() => statOf(identity.pid)) ?? {}; // fails once it is reaped
  if (startTicks !== identity.startTicks) return { state: "gone" };
  return waitStatus === undefined ? { state: "running" } : { state: "zombie", waitStatus };
}

function statOf(pid: number): { readonly startTicks: number; readonly waitStatus: number | undefined } {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  // Field 2 is the process name in parentheses, and may itself contain spaces and parentheses.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return {
    startTicks: Number(fields[22 - 3]),
    waitStatus: fields[0] === "Z" ? Number(fields[52 - 3]) : undefined,
  };
}
