import { readdirSync, readFileSync } from "node:fs";
import { type Clock, sendSignal, waitUntil } from "../../core/index.ts";
import { type ProcessIdentity, processState } from "./process-identity.ts";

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

/** Kills a process, its descendants and their process groups, unless it has exited. */
export function killTree(root: ProcessIdentity): void {
  if (processState(root).state !== "running") return;
  const processes = allProcesses();
  const tree = new Set([root.pid]);
  for (const member of tree)
    for (const { pid, parent, group } of processes) if (parent === member || group === member) tree.add(pid);
  // Stop them all first. Otherwise the last command of a pipeline could see EOF when the first one dies.
  for (const signal of ["SIGSTOP", "SIGKILL"] as const) {
    signalGroups([...tree], signal); // includes processes that have just been forked
    for (const pid of tree) sendSignal(pid, signal);
  }
}

/** Returns the process groups led by `parent`'s children. The OCI runtime creates one per exec. */
export function childGroups(parent: number | undefined): readonly number[] {
  return allProcesses().flatMap((one) => (one.parent === parent && one.group === one.pid ? [one.pid] : []));
}

function allProcesses() {
  return readdirSync("/proc").flatMap((name) => {
    try {
      const stat = readFileSync(`/proc/${name}/stat`, "latin1");
      const [, parent, group] = stat.slice(stat.lastIndexOf(")") + 2).split(" "); // proc(5): after the state
      return [{ pid: Number.parseInt(stat, 10), parent: Number(parent), group: Number(group) }];
    } catch {
      return []; // not a PID, or it has exited
    }
  });
}
