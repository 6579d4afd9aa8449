import type { z } from "zod";
import { type Id, WeftError } from "../core/index.ts";
import { type StoreValue, Table, type Transaction } from "../store/index.ts";

/**
 * Who gets the records of a table besides the managers. With `one node`, each key begins with that node's id and a slash. With
 * `subscribers`, each key begins with the id of a topic, such as a network. A node gets a topic while one of its own records names it.
 */
export type Audience = "all nodes" | "one node" | "subscribers" | "managers";

/** The description of a {@link ClusterTable}. */
export interface ClusterTableInit<R, Index extends string> {
  /** Unique among the tables of all features. */
  readonly name: string;
  readonly schema: z.ZodType<R>;
  readonly audience: Audience;
  /** Set if each key begins with a node's id, and the node's removal deletes these records. */
  readonly endsWithNode?: true;
  /** Set if the records are of no use after a node's restart, and change nothing on its host. A node keeps them only in memory. */
  readonly isFleeting?: true;
  /** For the audience `one node`: returns the topic that the node gets together with this record. */
  readonly topicOf?: (record: R) => Id;
  /** Only managers can use them. */
  readonly indexes?: Readonly<Record<Index, (record: R) => string>>;
}

/** A table of the cluster. Only managers write it. Nodes get copies, which NodeRecords keeps. */
export class ClusterTable<R, Index extends string = never> extends Table<R, Index> {
  readonly audience: Audience;
  readonly endsWithNode: boolean;
  readonly isFleeting: boolean;
  readonly #topicOf: ((record: R) => Id) | undefined;
  /** A node reads its copies many times between two changes, and a change keeps most of them. */
  readonly #readCopies = new WeakMap<object, ReadonlyMap<string, R>>();

  constructor({
    name,
    schema,
    audience,
    endsWithNode,
    isFleeting,
    topicOf,
    indexes,
  }: ClusterTableInit<R, Index>) {
    super(name, schema, indexes);
    this.audience = audience;
    this.endsWithNode = endsWithNode ?? false;
    this.isFleeting = isFleeting ?? false;
    this.#topicOf = topicOf;
  }

  /** Returns the topic that a stored value names. Throws STORE. */
  topicOf(key: string, value: StoreValue): Id | undefined {
    return this.#topicOf?.(this.read(key, value));
  }

  /** Also throws INTERNAL for a key with which the record would reach no node. */
  override put(transaction: Transaction, key: string, record: R): void {
    if (this.audience === "one node" && !key.includes("/"))
      throw new WeftError(
        "INTERNAL",
        `invalid key ${this.folder}${key}: it should begin with a node's id and a slash`,
      );
    super.put(transaction, key, record);
  }

  /** Returns a node's copies as records. `copies` must never change. Throws STORE. */
  readCopies(copies: ReadonlyMap<string, unknown>): ReadonlyMap<string, R> {
    const records =
      this.#readCopies.get(copies) ??
      new Map(Array.from(copies, ([key, value]) => [key, this.read(key, value)]));
    this.#readCopies.set(copies, records);
    return records;
  }
}

/** A table whose records the reader does not know. */
export type AnyTable = Pick<
  ClusterTable<unknown>,
  | "folder"
  | "audience"
  | "endsWithNode"
  | "isFleeting"
  | "read"
  | "readCopies"
  | "topicOf"
  | "deleteAll"
  | "watch"
>;
