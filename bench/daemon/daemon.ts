import { commandLine } from "./command-line.ts";
import type { DaemonFigure } from "./figures.ts";
import { manySandboxes } from "./many-sandboxes.ts";
import { emptyStarts, fullStarts } from "./startup.ts";
import { taskStarts } from "./task-starts.ts";

export const daemonPart = "daemon";

/** Runs all daemon and CLI benchmarks. `sandboxes` is the number of containers in the load test. */
export async function daemonFigures(rounds: number, sandboxes: number): Promise<readonly DaemonFigure[]> {
  return [
    ...(await emptyStarts(rounds)),
    ...(await commandLine(rounds)),
    ...(await taskStarts(60)),
    ...(await fullStarts(1000, rounds)),
    ...(await manySandboxes(sandboxes, rounds)),
  ];
}
