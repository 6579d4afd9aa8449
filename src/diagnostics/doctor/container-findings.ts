import { stripVTControlCharacters } from "node:util";
import { defineFindings, type Finding, logBatchesOf } from "../../api/index.ts";
import { type ContainerRecord, crashLoopOf, type HealthWatch } from "../../containers/index.ts";
import { type Launcher, readLog } from "../../containers/runtime/index.ts";
import { type Clock, systemCodeOf, taskLabel } from "../../core/index.ts";
import { wholeLines } from "../../services/index.ts";

const finding = defineFindings({
  "container/crash-loop": (a: { name: string; exitCode: number | undefined; logLine: string }) => [
    "problem",
    `keeps restarting, and last exited with ${a.exitCode === undefined ? "an unknown code" : `code ${a.exitCode}`}${a.logLine && `. Last log line: ${a.logLine}`}`,
    `run \`weft logs ${a.name}\` on its host to see the full output`,
  ],
  "container/unhealthy": (a: { name: string; message: string }) => [
    "problem",
    a.message,
    `run \`weft logs ${a.name}\` on its host, and check the health check in \`weft inspect ${a.name}\``,
  ],
});

const maxLineLength = 200;

export interface ContainerDeps {
  readonly health: Pick<HealthWatch, "statusOf">;
  readonly launcher: Pick<Launcher, "logPath">;
  readonly clock: Pick<Clock, "now">;
}

/** Reports containers that are crash-looping or unhealthy. Tasks are covered by their service's findings. */
export async function containerFindings(
  records: Iterable<ContainerRecord>,
  { health, launcher, clock }: ContainerDeps,
): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  for (const record of [...records]) {
    const { id, name, config, ending } = record;
    if (taskLabel in config.Labels || ending?.error) continue; // a failed start is reported as a failing job
    const [crash, check] = [crashLoopOf(record, clock.now()), health.statusOf(id)];
    if (crash !== undefined) {
      const logLine = await lastLogLine(launcher.logPath(id), crash.at);
      findings.push(
        finding("container/crash-loop", name, { name, exitCode: crash.code ?? undefined, logLine }),
      );
    } else if (check?.Status === "unhealthy")
      findings.push(finding("container/unhealthy", name, { name, message: check.Message }));
  }
  return findings;
}

/** Returns the last line that isn't blank up to `exitedAt` (Unix time in ms), or an empty string. */
async function lastLogLine(path: string, exitedAt: number): Promise<string> {
  let last = "";
  try {
    for await (const lines of wholeLines(logBatchesOf(readLog(path, { tail: 100, until: exitedAt + 1 }))))
      for (const { Text } of lines) last = stripVTControlCharacters(Text).trim() || last;
  } catch (error) {
    if (systemCodeOf(error) !== "ENOENT") throw error; // the container was just removed
  }
  return last.slice(0, maxLineLength);
}
