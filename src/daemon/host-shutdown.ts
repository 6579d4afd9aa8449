import { realpathSync } from "node:fs";
import { type ContainerRecord, parseContainer, stopContainers } from "../containers/index.ts";
import { Launcher } from "../containers/runtime/index.ts";
import { hasRecords, readAppRecords } from "../network/cnm/index.ts";
import { validateRecords } from "./stored-records.ts";

/** Stops containers at host shutdown. Uses a new launcher, so restart policies don't trigger. */
export async function stopAllContainers(
  root: string,
  records: Iterable<ContainerRecord>,
  elapsedMs = 0,
): Promise<void> {
  const launcher = new Launcher({ root: realpathSync(root) });
  await stopContainers(records, launcher, elapsedMs).finally(() => launcher.close());
}

/**
 * Stops the containers that a daemon left running. Needs only the store, so it works even if a bad config or
 * a network error keeps the daemon from starting. Throws CONTROLLER_RUNNING or STORE.
 */
export async function stopWithoutDaemon(root: string): Promise<void> {
  if (!hasRecords(root)) return;
  const entries = await readAppRecords(root, "containers", validateRecords);
  await stopAllContainers(root, entries.map(parseContainer));
}
