import type { Id } from "../../core/index.ts";
import type { Store, StoreKey } from "../../store/index.ts";
import type { AnyTable } from "../cluster-table.ts";
import type { RecordChanges } from "../protocol.ts";

/** A manager's records, and the tables that say who gets them. */
interface RecordSource {
  readonly store: Store;
  readonly tables: readonly AnyTable[];
}

/** Returns the beginnings of the keys that a node gets. The rest is for managers only: keys, tokens, and what other nodes run. */
function prefixesFor(tables: readonly AnyTable[], node: Id): readonly string[] {
  return tables.flatMap(({ folder, audience }) => {
    if (audience === "managers") return [];
    return audience === "all nodes" ? folder : `${folder}${node}/`;
  });
}

/** Returns all records that a node gets. */
export function recordsFor({ store, tables }: RecordSource, node: Id): RecordChanges {
  const records = prefixesFor(tables, node).flatMap((prefix) => [...store.range(prefix)]);
  return { Complete: true, Records: Object.fromEntries(records.map(({ key, value }) => [key, value])) };
}

/** Yields the records that a node gets: first all of them, then each change, until `signal` fires. */
export async function* streamRecords(
  source: RecordSource,
  node: Id,
  signal: AbortSignal,
): AsyncIterable<RecordChanges> {
  const changed = new Map<StoreKey, unknown>();
  let wake = () => {};
  const stops = prefixesFor(source.tables, node).map((prefix) =>
    source.store.watch(prefix, ({ writes }) => {
      for (const { key, value } of writes) changed.set(key, value ?? null);
      wake();
    }),
  );
  signal.addEventListener("abort", () => wake(), { once: true });
  try {
    yield recordsFor(source, node);
    while (!signal.aborted) {
      if (changed.size === 0)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      const Records = Object.fromEntries(changed);
      changed.clear();
      if (!signal.aborted) yield { Complete: false, Records };
    }
  } finally {
    for (const stop of stops) stop();
  }
}
