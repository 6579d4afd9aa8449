import { readdirSync, readFileSync } from "node:fs";
import { type Clock, sendSignal, waitUntil } from "../../core/index.ts";

/** Grace period between SIGHUP and SIGKILL. */
const hangUpGraceMs = 2000;

/**
 * Terminates process groups after their client disconnects, with SIGHUP (like a terminal) and then SIGKILL.
 * Processes that have left the groups, e.g. via setsid, keep running.
 */
export async function hangUp(groups: readonly number[], clock: Clock): Promise<void> {
  signalGroups(groups, "SIGHUP");
  const haveExited = () => !signalGroups(groups, 0);
  if (!(await waitUntil(clock, { timeoutMs: hangUpGraceMs, intervalMs: 50 }, haveExited)))
    signalGroups(groups, "SIGKILL");
}

/** Sends a signal to process groups. Returns false if none of them exists. */
export function signalGroups(groups: readonly number[], signal: NodeJS.Signals | 0): boolean {
  // Skip groups 0 and 1, which kill(2) would interpret as weft's own group and all processes.
  return groups.filter((group) => group > 1 && sendSignal(-group, signal)).length > 0;
}

/** Returns the process groups led by `parent`'s children. The OCI runtime creates one per exec. */
export function childGroups(parent: number | undefined): readonly number[] {
  return readdirSync("/proc").flatMap((name) => {
    try {
      const stat = readFileSync(`/proc/${name}/stat`, "latin1");
      const [, ppid, group] = stat.slice(stat.lastIndexOf(")") + 2).split(" "); // proc(5): after the state
      return Number(ppid) === parent && group === name ? [Number(name)] : [];
    } catch {
      return []; // not a PID, or it has exited
    }
  });
}
