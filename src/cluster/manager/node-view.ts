import type { Id } from "../../core/index.ts";
import type { StoreEntry, StoreKey, StoreReader } from "../../core/store/index.ts";
import { type AnyTable, type Audience, tableOf } from "../records/cluster-table.ts";

/** Identifies which nodes receive a record: an audience, followed by a node or topic ID if needed. */
export type RecordScope = `${Audience} ${string}`;

const idLength = 64;

/** Returns the recipients of the record stored under `key`. */
export function scopeOf(tables: readonly AnyTable[], key: StoreKey): RecordScope {
  const { audience = "managers", keyPrefix = "" } = tableOf(tables, key) ?? {};
  const hasId = audience === "one node" || audience === "subscribers";
  return `${audience} ${hasId ? key.slice(keyPrefix.length, keyPrefix.length + idLength) : ""}`;
}

/** The records replicated to one node. Excludes manager secrets and other nodes' workloads. */
export class NodeView {
  readonly #reader: StoreReader;
  readonly #tables: readonly AnyTable[];
  readonly #node: Id;
  readonly #onScope: (scope: RecordScope, active: boolean) => void;
  readonly #scopes = new Set<RecordScope>();
  /** The topic referenced by each of the node's own records, by record key. */
  readonly #topics = new Map<StoreKey, Id>();
  /** Reference count per topic. */
  readonly #refs = new Map<Id, number>();

  /** `onScope` is called when the node subscribes to or unsubscribes from a scope. */
  constructor(
    reader: StoreReader,
    tables: readonly AnyTable[],
    node: Id,
    onScope: (scope: RecordScope, active: boolean) => void,
  ) {
    this.#reader = reader;
    this.#tables = tables;
    this.#node = node;
    this.#onScope = onScope;
  }

  /** Returns all records visible to the node. Must be called before {@link readChanges}. */
  readAll(): readonly StoreEntry[] {
    const own = this.#toggle("one node", this.#node, true);
    for (const { key, value } of own) this.#trackTopic(key, value);
    const topicRecords = [...this.#refs.keys()].flatMap((topic) => this.#toggle("subscribers", topic, true));
    return [...this.#toggle("all nodes", "", true), ...own, ...topicRecords];
  }

  /**
   * Returns the new values of `keys`, plus the records of any topics that the node has subscribed to or
   * unsubscribed from as a result. Removed records are null.
   */
  readChanges(keys: ReadonlySet<StoreKey>): ReadonlyMap<StoreKey, unknown> {
    const changes = new Map<StoreKey, unknown>(
      Array.from(keys, (key) => [key, this.#reader.get(key) ?? null]),
    );
    const touched = new Set(
      [...changes].flatMap(([key, value]) => this.#trackTopic(key, value ?? undefined)),
    );
    for (const topic of touched) {
      const active = this.#refs.has(topic);
      if (active === this.#scopes.has(`subscribers ${topic}`)) continue;
      for (const { key, value } of this.#toggle("subscribers", topic, active))
        changes.set(key, active ? value : null);
    }
    return changes;
  }

  [Symbol.dispose](): void {
    for (const scope of this.#scopes) this.#onScope(scope, false);
  }

  /** Subscribes to or unsubscribes from a scope, and returns its records. */
  #toggle(audience: Audience, id: string, active: boolean): readonly StoreEntry[] {
    const scope: RecordScope = `${audience} ${id}`;
    if (active) this.#scopes.add(scope);
    else this.#scopes.delete(scope);
    this.#onScope(scope, active);
    return this.#tables
      .filter((table) => table.audience === audience)
      .flatMap(({ keyPrefix }) => [...this.#reader.range(keyPrefix + id)]);
  }

  /** Updates topic reference counts for a record. Returns the topics whose counts changed. */
  #trackTopic(key: StoreKey, value: unknown): readonly Id[] {
    const table = tableOf(this.#tables, key);
    const before = this.#topics.get(key);
    const after = value === undefined ? undefined : table?.topicOf(key.slice(table.keyPrefix.length), value);
    if (before === after) return [];
    if (after === undefined) this.#topics.delete(key);
    else this.#topics.set(key, after);
    return [...this.#count(before, -1), ...this.#count(after, 1)];
  }

  #count(topic: Id | undefined, step: 1 | -1): readonly Id[] {
    if (topic === undefined) return [];
    const refs = (this.#refs.get(topic) ?? 0) + step;
    if (refs === 0) this.#refs.delete(topic);
    else this.#refs.set(topic, refs);
    return [topic];
  }
}
