import { throwAll } from "../core/index.ts";
import type { CommandRunner } from "./command-lifecycle.ts";
import { type ContainerRecord, stopSignalOf } from "./container-record.ts";

/** The longest time between a command's stop signal and SIGKILL, in seconds. systemd/weft.service gives the daemon 90 for all its work. */
const longestGrace = 60;

/**
 * Ends all commands at the same time, because the host shuts down. An init would wait long for them: its SIGTERM has no effect on a first
 * process without a handler. No record changes, so the restart policies start the commands again after the boot. Continues after errors,
 * and throws them at the end.
 */
export async function endCommands(
  records: Iterable<ContainerRecord>,
  runner: Pick<CommandRunner, "find">,
): Promise<void> {
  const outcomes = await Promise.allSettled(
    Array.from(records, async ({ id, process, config }) => {
      const found = process && (await runner.find(id, process.identity));
      if (found?.state !== "running") return;
      const graceMs = Math.min(config.StopTimeout, longestGrace) * 1000;
      await found.container.end({ signal: stopSignalOf({ config }), graceMs });
    }),
  );
  throwAll(
    "end commands",
    outcomes.flatMap((one) => (one.status === "rejected" ? [one.reason] : [])),
  );
}
