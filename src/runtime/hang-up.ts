import { readdirSync, readFileSync } from "node:fs";
import { type Clock, waitUntil } from "../core/index.ts";

/** How long a program has for its end after SIGHUP, in ms. */
const hangUpGraceMs = 2000;

/**
 * Ends the process groups of a program whose client has gone: by SIGHUP, as a terminal does, and then by SIGKILL. A process that has
 * left these groups, as by setsid, goes on.
 */
export async function hangUp(groups: readonly number[], clock: Clock): Promise<void> {
  signalGroups(groups, "SIGHUP");
  const haveEnded = () => !signalGroups(groups, 0);
  if (!(await waitUntil(clock, { withinMs: hangUpGraceMs, everyMs: 50 }, haveEnded)))
    signalGroups(groups, "SIGKILL");
}

/** Sends a signal to process groups. Returns false if none of them exists. */
export function signalGroups(groups: readonly number[], signal: NodeJS.Signals | 0): boolean {
  // Groups 0 and 1 would mean weft itself and all processes.
  return groups.filter((group) => group > 1 && sendSignal(-group, signal)).length > 0;
}

/** Calls kill(2). Returns false if the target does not exist. */
export function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch {
    return false; // already exited
  }
}

/** Returns the process groups that the children of a process lead. An OCI runtime gives each program a group of its own. */
export function groupsBelow(parent: number | undefined): readonly number[] {
  return readdirSync("/proc").flatMap((name) => {
    try {
      const stat = readFileSync(`/proc/${name}/stat`, "latin1");
      const [, ppid, group] = stat.slice(stat.lastIndexOf(")") + 2).split(" "); // proc(5): after the state
      return Number(ppid) === parent && group === name ? [Number(name)] : [];
    } catch {
      return []; // no process, or it has ended
    }
  });
}
