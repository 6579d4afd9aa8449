import { readdirSync, readFileSync } from "node:fs";
import os from "node:os";
import { systemClock } from "../core/index.ts";

/** Signals whose default action does not end a process (signal(7)). */
export const harmless: ReadonlySet<number> = new Set(
  (["SIGCHLD", "SIGCONT", "SIGSTOP", "SIGTSTP", "SIGTTIN", "SIGTTOU", "SIGURG", "SIGWINCH"] as const).map(
    (name) => os.constants.signals[name],
  ),
);

/** A snapshot of a process: the texts of /proc/PID/status and of /proc/PID/task/TID/syscall for each thread. */
export interface ProcessSnapshot {
  readonly status: string;
  readonly calls: readonly string[];
}

/**
 * The effect of a signal on an ordinary process. "ends": the default action ends the process. "reaches": the process
 * handles, ignores or survives the signal. "blocked": the process blocks the signal at the moment.
 */
export type SignalEffect = "ends" | "reaches" | "blocked";

/**
 * Returns the effect that a signal would have on an ordinary process in this state. For process 1 of a PID namespace,
 * the kernel discards exactly the signals with the effect "ends". A process in sigwait(3) counts as "blocked", because
 * its status does not show the signals that it waits for as blocked.
 */
export function signalEffect(snapshot: ProcessSnapshot, signal: number): SignalEffect {
  if (harmless.has(signal)) return "reaches";
  const bit = 1n << BigInt(signal - 1);
  const isIn = (field: string) => (signalSet(snapshot.status, field) & bit) !== 0n;
  if (isIn("SigCgt") || isIn("SigIgn")) return "reaches";
  return isIn("SigBlk") || snapshot.calls.some(isSigwait) ? "blocked" : "ends";
}

/** Some programs block all signals for a moment while they start another program. The check is repeated for 50 ms. */
const maxChecks = 10;
const checkIntervalMs = 5;

/** Whether a signal would end the process `pid` if it were not process 1 of its PID namespace. */
export async function wouldEnd(pid: number, signal: number): Promise<boolean> {
  for (let checks = 0; checks < maxChecks; checks++) {
    // Two snapshots, because the files of one snapshot are not read at the same moment.
    const effects = [signalEffect(snapshotOf(pid), signal), signalEffect(snapshotOf(pid), signal)];
    if (effects.includes("reaches")) return false;
    if (!effects.includes("blocked")) return true;
    await systemClock.sleep(checkIntervalMs);
  }
  return false;
}

function signalSet(status: string, field: string): bigint {
  const hex = new RegExp(`^${field}:\\s*([0-9a-f]+)$`, "m").exec(status)?.[1];
  return BigInt(`0x${hex ?? "0"}`);
}

/** System call numbers of rt_sigtimedwait, by Node's name of the architecture. Newer architectures all use 137. */
const sigwaitNumbers: Readonly<Record<string, string>> = {
  x64: "128",
  arm: "177",
  ia32: "177",
  s390x: "177",
  ppc64: "176",
};
const sigwaitNumber = sigwaitNumbers[process.arch] ?? "137";

function isSigwait(call: string): boolean {
  return call.startsWith(`${sigwaitNumber} `);
}

/** Returns a snapshot without any signal handlers when the process has been reaped. */
function snapshotOf(pid: number): ProcessSnapshot {
  const status = textOf(`/proc/${pid}/status`);
  const calls = threadsOf(pid).map((thread) => textOf(`/proc/${pid}/task/${thread}/syscall`));
  return { status, calls };
}

function threadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`);
  } catch {
    return []; // the process has ended
  }
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return ""; // the process or thread has ended, or the kernel has no such file
  }
}
