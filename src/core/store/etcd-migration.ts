import { type EtcdClient, toEtcd } from "./etcd-client.ts";
import { commitKey, commitRequest, formatIn, formatKey, pagesAt, writeOf } from "./etcd-layout.ts";
import { runWork } from "./overlay.ts";
import { migrationFrom, type Schema } from "./schema.ts";
import { SortedEntries } from "./sorted-entries.ts";
import type { StoreReader } from "./store.ts";

/** Allows for rewriting every record on a slow disk. */
const timeoutMs = 60_000;

/**
 * Returns the format of the store in etcd: `unmarked` if it doesn't record one, or undefined if there is no store
 * yet. Throws STORE.
 */
export async function etcdFormat(
  client: EtcdClient,
  unmarked: number,
  requestMs: number,
): Promise<number | undefined> {
  const { kvs: [commit] = [] } = await client.call("kv/range", { key: commitKey }, requestMs);
  const { kvs: [marker] = [] } = await client.call("kv/range", { key: formatKey }, requestMs);
  return marker === undefined ? commit && unmarked : formatIn(marker);
}

/**
 * Migrates the store in etcd from format `from` in one transaction, after passing its records to `keepCopy`.
 * Returns false if another host changed the store first. Throws the errors of {@link migrationFrom}, or STORE.
 */
export async function migrateEtcd(
  client: EtcdClient,
  from: number,
  schema: Schema,
  keepCopy: (records: StoreReader) => Promise<void>,
): Promise<boolean> {
  const migrate = migrationFrom(from, schema, "the cluster's state");
  const { header, kvs: [commit] = [] } = await client.call("kv/range", { key: commitKey });
  const records = new SortedEntries();
  for await (const page of pagesAt(client, header.revision)) {
    if (page.some((entry) => entry.key === formatKey && formatIn(entry) !== from)) return false;
    for (const [key, value] of page.flatMap(writeOf)) records.set(key, value);
  }
  const { writes } = runWork(records, migrate);
  await keepCopy(records);
  const request = commitRequest(Number(commit?.version), toEtcd("migration"), writes, schema.version);
  return (await client.call("kv/txn", request, timeoutMs)).succeeded === true;
}
