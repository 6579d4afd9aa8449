import { settleAll } from "../core/index.ts";
import type { ContainerRunner } from "./container-lifecycle.ts";
import { type ContainerRecord, stopSignalOf } from "./container-record.ts";

/** Maximum grace period before SIGKILL. packaging/systemd/weft.service allows 90 s for the whole shutdown. */
const maxGraceSeconds = 60;

/**
 * Stops all containers concurrently at host shutdown. The init system would be slow to stop them, because a
 * container's PID 1 ignores SIGTERM unless it has a handler. Records are not updated, so restart policies
 * bring the containers back after the reboot. Errors are collected and thrown at the end.
 */
export async function stopContainers(
  records: Iterable<ContainerRecord>,
  runner: Pick<ContainerRunner, "find">,
): Promise<void> {
  const stops = Array.from(records, async ({ id, process, config }) => {
    const found = process && (await runner.find(id, process.identity));
    if (found?.state !== "running") return;
    const graceMs = Math.min(config.StopTimeout, maxGraceSeconds) * 1000;
    await found.container.stop({ signal: stopSignalOf({ config }), graceMs });
  });
  await settleAll("stop containers", stops);
}
