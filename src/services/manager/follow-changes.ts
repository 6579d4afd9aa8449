import { type ManagerParts, nodeTable, statusTables } from "../../cluster/index.ts";
import { closedPortTable, serviceTable, taskTable, virtualTable } from "../records.ts";

/** The shortest pause between two looks, in ms. After a long look, the pause is so many times as long. */
const shortestPauseMs = 20;
const pauseFactor = 10;
/** Without a change, the caller looks after this time, in ms. A monitor period may have ended, or this host may no longer be a manager. */
const idleMs = 500;
const longestPauseMs = 5000;

/**
 * Yields at once, and then whenever the services, their tasks or the nodes have changed, until `signal` fires. The changes that come
 * during a pause share one look. So a command that waits takes only a small share of a busy manager's time.
 */
export async function* followChanges(
  { store, clock }: ManagerParts,
  signal: AbortSignal,
): AsyncIterable<void> {
  let changed = new AbortController();
  const tables = [serviceTable, taskTable, virtualTable, closedPortTable, nodeTable, ...statusTables];
  const stops = tables.map((table) => table.watch(store, () => changed.abort("changed")));
  const onEnd = () => changed.abort("ended");
  signal.addEventListener("abort", onEnd);
  try {
    while (!signal.aborted) {
      changed = new AbortController();
      const began = clock.monotonic();
      yield;
      const pauseMs = Math.max(shortestPauseMs, pauseFactor * (clock.monotonic() - began));
      await clock.sleep(Math.min(pauseMs, longestPauseMs), signal);
      await clock.sleep(idleMs, changed.signal).catch(() => {}); // something has changed
    }
    signal.throwIfAborted();
  } finally {
    signal.removeEventListener("abort", onEnd);
    for (const stop of stops) stop();
  }
}
