import type { Finding, PastRun, ScheduleStatus } from "../schema/index.ts";
import { defineFindings } from "./findings.ts";

const finding = defineFindings({
  "service/run-failed": (a: { service: string; message: string; task: string | undefined }) => [
    "problem",
    a.message,
    `see \`weft service logs ${a.service}\`, fix the cause and run \`weft service trigger ${a.service}\``,
  ],
  "service/run-missed": (a: { service: string; message: string }) => [
    "problem",
    a.message,
    `to run the job now, use \`weft service trigger ${a.service}\``,
  ],
  "service/run-skipped": (a: { service: string; message: string }) => [
    "warning",
    a.message,
    `see \`weft service ps ${a.service}\`. If the run is stuck, replace it with \`weft service restart ${a.service}\``,
  ],
});

const prediction = defineFindings(
  {
    "service/cannot-run": (a: { obstacle: string }) => [
      "warning",
      `the job will miss its next run, because ${a.obstacle}`,
      "compare the job's constraints with `weft node ls`, or activate the node with `weft node activate`",
    ],
    "service/clock-behind": (a: { service: string; next: string }) => [
      "warning",
      `the clock is behind the job's last run, so the job won't run again until ${a.next}`,
      `check the managers' clocks. To run the job now, use \`weft service trigger ${a.service}\``,
    ],
  },
  "predicted",
);

/** Returns a job's latest result unless it was a success, or the job is paused. Canceled runs don't count. */
export function unresolvedRun({ Next, History }: ScheduleStatus) {
  if (Next === undefined) return undefined;
  for (const run of History)
    if (run.Result !== "canceled")
      return run.Result === "completed" ? undefined : { ...run, Result: run.Result };
  return undefined;
}

/** Builds findings for a job that has failed, missed a run or overrun its next one, or that can't run. */
export function scheduleFindings(service: string, status: ScheduleStatus): readonly Finding[] {
  const run = unresolvedRun(status);
  const obstacle = status.Obstacle;
  const next = status.IsClockBehind && status.Next;
  return [
    ...(run ? [runFinding(service, run)] : []),
    ...(obstacle ? [prediction("service/cannot-run", service, { obstacle })] : []),
    ...(next ? [prediction("service/clock-behind", service, { service, next: runTimeText(next) })] : []),
  ];
}

/** Reports a run that did not complete. */
export function runFinding(service: string, run: NonNullable<ReturnType<typeof unresolvedRun>>): Finding {
  const args = { service, message: runText(run), task: run.FailedTask };
  return { ...finding(`service/run-${run.Result}`, service, args), Since: run.Time };
}

/** Describes a run that did not complete, as in `the run of 2027-01-05 03:00:00 UTC failed: …`. */
export function runText({ Time, Result, Count, Message }: PastRun): string {
  const subject = Count === 1 ? `the run of ${runTimeText(Time)}` : `${Count} runs from ${runTimeText(Time)}`;
  return `${subject} ${Result === "failed" ? "" : Count === 1 ? "was " : "were "}${Result}: ${Message}`;
}

/** Formats an RFC 3339 time as `2027-01-05 03:00:00 UTC`. */
export function runTimeText(time: string): string {
  return `${time.slice(0, 19).replace("T", " ")} UTC`;
}
