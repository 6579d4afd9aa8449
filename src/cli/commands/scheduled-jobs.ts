// `weft service trigger`, and the runs that `weft service ps` shows for a scheduled job.

import type { Command } from "commander";
import type { DataOptions, Service } from "../../api/index.ts";
import { runTimeText } from "../../api/status/index.ts";
import { durationText } from "../../core/index.ts";
import { addWaitOptions, type WaitOptions, waitForServices } from "../deploy/wait-for-services.ts";
import type { CliContext } from "../framework/context.ts";
import { printable } from "../messages/printable.ts";
import { abandonDataOption } from "../options/service-options.ts";
import { alignColumns } from "../text/listing.ts";

export function triggerCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Run a scheduled job now")
    .argument("<job>", "Name or ID")
    .option(...abandonDataOption)
    .action(async (name: string, options: WaitOptions & DataOptions) => {
      const { Version, Run } = await context.client.triggerService(name, {
        abandonData: options.abandonData,
      });
      await context.print(`${name}\n`);
      await waitForServices(context, [{ name, version: Version, run: Run }], options);
    });
}

/** Describes a job's next and recent runs, or returns "" if it has no schedule. `now` is in Unix ms. */
export function scheduleText({ Spec, ScheduleStatus: status }: Service, now: number): string {
  if (status === undefined) return "";
  const { Next, Active, History } = status;
  const next =
    Next === undefined
      ? "paused, because it is scaled to 0"
      : `next run in ${durationText(Date.parse(Next) - now).toLowerCase()}, at ${runTimeText(Next)}`;
  const runs = [...(Active ? [{ ...Active, Result: "running", Count: 1, Message: "" }] : []), ...History];
  const rows = runs.map(({ Time, Result, Count, Message }) => [
    runTimeText(Time),
    Count === 1 ? Result : `${Result} ${Count} times`,
    Message,
  ]);
  const cells = [["RUN", "RESULT", "MESSAGE"], ...rows].map((row) => row.map((cell) => printable(cell)));
  return `\n${printable(`${Spec.Name} (${Spec.Schedule}): ${next}`)}\n${rows.length > 0 ? alignColumns(cells) : ""}`;
}
