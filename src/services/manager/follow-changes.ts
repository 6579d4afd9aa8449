import { type ManagerDeps, nodeTable, statusTables } from "../../cluster/index.ts";
import { closedPortTable, serviceTable, taskTable, virtualTable } from "../model/records.ts";

/** The pause between iterations is `pauseFactor` times the last one's duration, or at least this. */
const minPauseMs = 20;
const pauseFactor = 10;
/** Yield this often even when idle, in case a monitor period ended or this host was demoted. */
const idleMs = 500;
const maxPauseMs = 5000;

/**
 * Yields immediately and then whenever services, tasks or nodes change, until `signal` aborts. Changes are
 * coalesced and throttled, so a waiting command uses little of a busy manager's time.
 */
export async function* followChanges(
  { store, clock }: ManagerDeps,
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
      const started = clock.monotonic();
      yield;
      const pauseMs = Math.max(minPauseMs, pauseFactor * (clock.monotonic() - started));
      await clock.sleep(Math.min(pauseMs, maxPauseMs), signal);
      await clock.sleep(idleMs, changed.signal).catch(() => {}); // something has changed
    }
    signal.throwIfAborted();
  } finally {
    signal.removeEventListener("abort", onEnd);
    for (const stop of stops) stop();
  }
}
