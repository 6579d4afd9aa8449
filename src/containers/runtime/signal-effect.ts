import { readdirSync, readlinkSync } from "node:fs";
import os from "node:os";
import { readOrEmpty, systemClock, tryRead } from "../../core/index.ts";

/** Signals whose default action does not terminate the process (signal(7)). */
export const nonFatal: ReadonlySet<number> = new Set(
  (["SIGCHLD", "SIGCONT", "SIGSTOP", "SIGTSTP", "SIGTTIN", "SIGTTOU", "SIGURG", "SIGWINCH"] as const).map(
    (name) => os.constants.signals[name],
  ),
);

/** The contents of /proc/PID/status and of each thread's /proc/PID/task/TID/syscall. */
export interface ProcessSnapshot {
  readonly status: string;
  readonly calls: readonly string[];
}

/**
 * How a signal affects an ordinary process:
 * - "ends": the process terminates.
 * - "reaches": the signal is handled, ignored or nonfatal.
 * - "blocked": the signal is currently masked.
 */
export type SignalEffect = "ends" | "reaches" | "blocked";

/**
 * Predicts a signal's effect on an ordinary process in this state. For PID 1, the kernel discards exactly the
 * signals classified as "ends". A process in sigwait(3) counts as "blocked", because its status omits the
 * awaited signals from the blocked mask.
 */
export function signalEffect(snapshot: ProcessSnapshot, signal: number): SignalEffect {
  if (nonFatal.has(signal)) return "reaches";
  const isIn = (field: string) => hasSignal(snapshot.status, field, signal);
  if (isIn("SigCgt") || isIn("SigIgn")) return "reaches";
  return isIn("SigBlk") || snapshot.calls.some(isSigwait) ? "blocked" : "ends";
}

/** Retry for up to 50 ms, because some processes briefly block all signals while spawning a child. */
const maxChecks = 10;
const checkIntervalMs = 5;

/** Whether a signal would terminate the process if it were not PID 1 in its namespace. */
export async function isFatalSignal(pid: number, signal: number): Promise<boolean> {
  for (let checks = 0; checks < maxChecks; checks++) {
    // Take two snapshots, because reading the files is not atomic.
    const effects = [signalEffect(snapshotOf(pid), signal), signalEffect(snapshotOf(pid), signal)];
    if (effects.includes("reaches")) return false;
    if (!effects.includes("blocked")) return true;
    await systemClock.sleep(checkIntervalMs);
  }
  return false;
}

/**
 * Whether a container's program has a handler for a signal, or waits for it. `pid` is the container's PID 1, whose
 * first child is the program if `hasInit` is set.
 */
export async function handlesSignal(pid: number, signal: number, hasInit = false): Promise<boolean> {
  const program = (hasInit && Number.parseInt(readOrEmpty(`/proc/${pid}/task/${pid}/children`), 10)) || pid;
  // Shells catch SIGINT even without a trap. A script that cleans up traps SIGTERM too.
  const isShell = /\/(sh|bash|dash|busybox)$/.test(tryRead(() => readlinkSync(`/proc/${program}/exe`)) ?? "");
  const telling = isShell && signal === os.constants.signals.SIGINT ? os.constants.signals.SIGTERM : signal;
  const { status } = snapshotOf(program);
  if (hasSignal(status, "SigCgt", telling)) return true;
  if (hasSignal(status, "SigIgn", telling) || nonFatal.has(telling)) return false;
  return !(await isFatalSignal(program, telling));
}

function hasSignal(status: string, field: string, signal: number): boolean {
  const hex = new RegExp(`^${field}:\\s*([0-9a-f]+)$`, "m").exec(status)?.[1];
  return (BigInt(`0x${hex ?? "0"}`) & (1n << BigInt(signal - 1))) !== 0n;
}

/** The rt_sigtimedwait syscall number on amd64 or arm64. */
const sigwaitNumber = process.arch === "x64" ? 128 : 137;

function isSigwait(call: string): boolean {
  return call.startsWith(`${sigwaitNumber} `);
}

/** If the process has been reaped, the snapshot is empty and shows no signal handlers. */
function snapshotOf(pid: number): ProcessSnapshot {
  const status = readOrEmpty(`/proc/${pid}/status`);
  const threads = tryRead(() => readdirSync(`/proc/${pid}/task`)) ?? [];
  const calls = threads.map((thread) => readOrEmpty(`/proc/${pid}/task/${thread}/syscall`));
  return { status, calls };
}
