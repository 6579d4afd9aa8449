// How a store is laid out in etcd: its entries as JSON, a key that counts commits, and a key that names the format.

import { type EtcdClient, type EtcdEntry, toEtcd } from "./etcd-client.ts";
import type { Writes } from "./overlay.ts";
import type { StoreKey, StoreValue } from "./store.ts";
import { decodeValue, frozenCopy } from "./value.ts";

const entryDir = "store/entries/";
/** Every commit writes its ID to this key, so the key's etcd version is the store revision. */
export const commitKey = toEtcd("store/commit");
/**
 * Holds `format N`. That is deliberately not JSON, so a version that predates this key fails to load the store
 * instead of misreading it.
 */
export const formatKey = toEtcd("store/format");
export const allKeys = { key: toEtcd("store/"), range_end: toEtcd("store0") }; // "0" follows "/"

/** Maximum page size for reads. Large because etcd 3.4 scans all remaining keys for each page. */
const maxPageSize = 2500;
/** etcd can't limit responses by size, so pages start small and grow while responses stay small. */
const minPageSize = 20;
const smallPageBytes = 2_000_000;

export function formatIn({ value = "" }: EtcdEntry): number {
  return Number(fromEtcd(value).split(" ")[1]);
}

/** Builds a transaction that succeeds only if the store is still at `revision`. It also sets `format`, if given. */
export function commitRequest(revision: number, id: string, writes: Writes, format?: number): object {
  const put = (key: string, value: string) => ({ request_put: { key, value } });
  const changes = Array.from(writes, ([name, value]) => {
    const key = toEtcd(entryDir + name);
    return value === undefined ? { request_delete_range: { key } } : put(key, toEtcd(JSON.stringify(value)));
  });
  const marker = format === undefined ? [] : [put(formatKey, toEtcd(`format ${format}`))];
  return {
    compare: [{ key: commitKey, target: "VERSION", version: revision }],
    success: [...changes, ...marker, put(commitKey, id)],
  };
}

/** Yields all entries at an etcd revision, one page at a time. Throws STORE. */
export async function* pagesAt(client: EtcdClient, revision: string): AsyncIterable<readonly EtcdEntry[]> {
  let key = toEtcd(entryDir);
  let limit = minPageSize;
  const read = () => client.call("kv/range", { ...allKeys, key, limit, revision });
  for (;;) {
    const { kvs = [], more } = await read().catch(() => {
      limit = minPageSize; // retry once with a small page
      return read();
    });
    yield kvs;
    if (more !== true) return;
    key = toEtcd(`${fromEtcd(kvs.at(-1)?.key ?? "")}\0`);
    const bytes = kvs.reduce((sum, { value = "" }) => sum + value.length, 0);
    if (bytes < smallPageBytes) limit = Math.min(maxPageSize, 2 * limit);
  }
}

/** Converts an etcd entry to a store write, skipping the commit and format keys. */
export function writeOf(entry: EtcdEntry): readonly (readonly [StoreKey, StoreValue | undefined])[] {
  if (entry.key === commitKey || entry.key === formatKey) return [];
  const key = nameOf(entry);
  return [[key, entry.value && frozenCopy(key, decodeValue(key, fromEtcd(entry.value)))]];
}

export function nameOf({ key }: EtcdEntry): StoreKey {
  return fromEtcd(key).slice(entryDir.length);
}

function fromEtcd(base64: string): string {
  return Buffer.from(base64, "base64").toString();
}
