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
  const reached = groups.filter((group) => {
    try {
      return group > 1 && process.kill(-group, signal); // 0 and 1 would mean weft itself, and all processes
    } catch {
      return false; // the group has ended
    }
  });
  return reached.length > 0;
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
