import type { Id } from "../../core/index.ts";
import type { StoreEntry, StoreKey, StoreReader } from "../../store/index.ts";
import type { AnyTable, Audience } from "../cluster-table.ts";

/** A record's recipients: its table's audience, plus a node or topic ID where applicable. */
export type Address = `${Audience} ${string}`;

const idLength = 64;

/** Returns the recipients of the record stored under `key`. */
export function addressOf(tables: readonly AnyTable[], key: StoreKey): Address {
  const { audience = "managers", folder = "" } = tableOf(tables, key) ?? {};
  const hasId = audience === "one node" || audience === "subscribers";
  return `${audience} ${hasId ? key.slice(folder.length, folder.length + idLength) : ""}`;
}

/** The records replicated to one node. Excludes manager secrets and other nodes' workloads. */
export class NodeView {
  readonly #reader: StoreReader;
  readonly #tables: readonly AnyTable[];
  readonly #node: Id;
  readonly #onAddress: (address: Address, gets: boolean) => void;
  readonly #addresses = new Set<Address>();
  /** The topic referenced by each of the node's own records, by record key. */
  readonly #topics = new Map<StoreKey, Id>();
  /** Reference count per topic. */
  readonly #uses = new Map<Id, number>();

  /** `onAddress` is called when the node subscribes to or unsubscribes from a scope. */
  constructor(
    reader: StoreReader,
    tables: readonly AnyTable[],
    node: Id,
    onAddress: (address: Address, gets: boolean) => void,
  ) {
    this.#reader = reader;
    this.#tables = tables;
    this.#node = node;
    this.#onAddress = onAddress;
  }

  /** Returns all records visible to the node. Must be called before {@link readChanges}. */
  readAll(): readonly StoreEntry[] {
    const own = this.#turn("one node", this.#node, true);
    for (const { key, value } of own) this.#noteTopic(key, value);
    const ofTopics = [...this.#uses.keys()].flatMap((topic) => this.#turn("subscribers", topic, true));
    return [...this.#turn("all nodes", "", true), ...own, ...ofTopics];
  }

  /**
   * Returns the values of the changed keys, plus the records of any topics they add or drop. Deleted records
   * are null.
   */
  readChanges(keys: ReadonlySet<StoreKey>): ReadonlyMap<StoreKey, unknown> {
    const changes = new Map<StoreKey, unknown>(
      Array.from(keys, (key) => [key, this.#reader.get(key) ?? null]),
    );
    const touched = new Set([...changes].flatMap(([key, value]) => this.#noteTopic(key, value ?? undefined)));
    for (const topic of touched) {
      const gets = this.#uses.has(topic);
      if (gets === this.#addresses.has(`subscribers ${topic}`)) continue;
      for (const { key, value } of this.#turn("subscribers", topic, gets))
        changes.set(key, gets ? value : null);
    }
    return changes;
  }

  close(): void {
    for (const address of this.#addresses) this.#onAddress(address, false);
  }

  /** Subscribes to or unsubscribes from a scope, and returns its records. */
  #turn(audience: Audience, id: string, gets: boolean): readonly StoreEntry[] {
    const address: Address = `${audience} ${id}`;
    if (gets) this.#addresses.add(address);
    else this.#addresses.delete(address);
    this.#onAddress(address, gets);
    return this.#tables
      .filter((table) => table.audience === audience)
      .flatMap(({ folder }) => [...this.#reader.range(folder + id)]);
  }

  /** Updates topic reference counts for a record. Returns the topics whose counts changed. */
  #noteTopic(key: StoreKey, value: unknown): readonly Id[] {
    const table = tableOf(this.#tables, key);
    const before = this.#topics.get(key);
    const after = value === undefined ? undefined : table?.topicOf(key.slice(table.folder.length), value);
    if (before === after) return [];
    if (after === undefined) this.#topics.delete(key);
    else this.#topics.set(key, after);
    return [...this.#count(before, -1), ...this.#count(after, 1)];
  }

  #count(topic: Id | undefined, step: 1 | -1): readonly Id[] {
    if (topic === undefined) return [];
    const uses = (this.#uses.get(topic) ?? 0) + step;
    if (uses === 0) this.#uses.delete(topic);
    else this.#uses.set(topic, uses);
    return [topic];
  }
}

function tableOf(tables: readonly AnyTable[], key: StoreKey): AnyTable | undefined {
  return tables.find(({ folder }) => key.startsWith(folder));
}
