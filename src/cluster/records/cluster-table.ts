import type { z } from "zod";
import { type Id, WeftError } from "../../core/index.ts";
import {
  decodeKey,
  type StoreKey,
  type StoreValue,
  Table,
  type Transaction,
} from "../../core/store/index.ts";

/**
 * Which nodes receive a table's records, in addition to the managers.
 * - `one node`: the node whose ID is the first segment of the key.
 * - `subscribers`: nodes subscribed to the topic (such as a network ID) that the key starts with.
 */
export type Audience = "all nodes" | "one node" | "subscribers" | "managers";

export interface ClusterTableInit<R, Index extends string> {
  /** Must be unique across all features. */
  readonly name: string;
  readonly schema: z.ZodType<R>;
  readonly audience: Audience;
  /** Delete a node's records when the node is removed. Keys must start with the node ID. */
  readonly deleteWithNode?: true;
  /** If set, nodes keep the records in memory only and do not reconcile the host when they change. */
  readonly isEphemeral?: true;
  /** For `one node` tables, returns the topic that a record subscribes its node to. */
  readonly topicOf?: (record: R) => Id;
  /** Secondary indexes, available only on managers. */
  readonly indexes?: Readonly<Record<Index, (record: R) => string>>;
}

/** A replicated table. Only managers write to it, and nodes hold read-only copies in NodeRecords. */
export class ClusterTable<R, Index extends string = never> extends Table<R, Index> {
  readonly audience: Audience;
  readonly deleteWithNode: boolean;
  readonly isEphemeral: boolean;
  readonly #topicOf: ((record: R) => Id) | undefined;
  /** Caches the results of `readCopies`, since reads far outnumber updates. */
  readonly #readCopies = new WeakMap<object, ReadonlyMap<string, R>>();

  constructor(init: ClusterTableInit<R, Index>) {
    super(init.name, init.schema, init.indexes);
    this.audience = init.audience;
    this.deleteWithNode = init.deleteWithNode ?? false;
    this.isEphemeral = init.isEphemeral ?? false;
    this.#topicOf = init.topicOf;
  }

  /** Returns the topic that a stored record subscribes its node to. Throws STORE. */
  topicOf(key: string, value: StoreValue): Id | undefined {
    return this.#topicOf?.(this.read(key, value));
  }

  /** Throws INTERNAL if a `one node` key has no node ID prefix, since no node would receive it. */
  override put(transaction: Transaction, key: string, record: R): void {
    if (this.audience === "one node" && !key.includes("/"))
      throw new WeftError(
        "INTERNAL",
        `invalid key ${this.keyPrefix}${key}: must start with a node ID and a slash`,
      );
    super.put(transaction, key, record);
  }

  /** Parses a node's replicated records and their stored keys. Cached, so `copies` must be immutable. Throws STORE. */
  readCopies(copies: ReadonlyMap<string, unknown>): ReadonlyMap<string, R> {
    const records =
      this.#readCopies.get(copies) ??
      new Map(Array.from(copies, ([key, value]) => [decodeKey(key), this.read(key, value)]));
    this.#readCopies.set(copies, records);
    return records;
  }
}

/** A cluster table with its record type erased. */
export type AnyTable = Pick<
  ClusterTable<unknown>,
  | "keyPrefix"
  | "schema"
  | "indexPrefixes"
  | "audience"
  | "deleteWithNode"
  | "isEphemeral"
  | "read"
  | "readCopies"
  | "topicOf"
  | "deleteAll"
  | "watch"
>;

/** Returns the table that a store key belongs to. */
export function tableOf(tables: readonly AnyTable[], key: StoreKey): AnyTable | undefined {
  return tables.find(({ keyPrefix }) => key.startsWith(keyPrefix));
}
