// The key-value store for weft's records, backed by LMDB, etcd or memory.
// Start with store.ts, then table.ts.
// May import: core.

export { batchesOf, deleteBatched, writeBatched } from "./batches.ts";
export { CachedStore } from "./cached-store.ts";
export { type CheckedStore, checkStore } from "./check-store.ts";
export { DirStore, inDir } from "./dir-store.ts";
export { EtcdClient, etcdFull, grpcStatus, toEtcd } from "./etcd-client.ts";
export { etcdFormat, migrateEtcd } from "./etcd-migration.ts";
export { EtcdStore } from "./etcd-store.ts";
export { maxKeyLength } from "./key.ts";
export { freeBytes } from "./lmdb-errors.ts";
export { hasDatabase } from "./lmdb-files.ts";
export { LmdbStore } from "./lmdb-store.ts";
export { MemoryStore } from "./memory-store.ts";
export { MovableStore } from "./movable-store.ts";
export * from "./record-schema.ts";
export { previousFile, restoreStore } from "./restore-store.ts";
export { type Migration, migrationFrom, type Schema } from "./schema.ts";
export { Slowness } from "./slowness.ts";
export type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreReader,
  StoreValue,
  StoreWrite,
  Transaction,
} from "./store.ts";
export { type RecordKind, Table } from "./table.ts";
export { decodeKey, encodeKey } from "./table-key.ts";
