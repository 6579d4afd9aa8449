import type { TableEvent } from "./messages.ts";

/** Table and key of an entry within a network. */
export interface EntryKey {
  readonly table: string;
  readonly key: string;
}

/** One version of a table's entry. A version is never modified, only replaced. */
export interface Entry {
  /** The node that wrote this version. */
  readonly owner: string;
  /** Lamport time of this version, by the table clock. */
  readonly time: number;
  readonly value: Uint8Array;
  /** When a tombstone may be forgotten, in ms of the monotonic clock. Undefined unless the entry is deleted. */
  readonly reapAt: number | undefined;
}

/**
 * Whether an entry is a tombstone. A tombstone takes the place of a deleted entry, so that older messages cannot
 * bring the entry back.
 */
export function isTombstone(entry: Entry): boolean {
  return entry.reapAt !== undefined;
}

/**
 * Compares two versions of one key. The result is positive when `a` wins and negative when `b` wins. The later
 * Lamport time wins. With equal times, the greater owner name wins, then a deletion, then the greater value. Nodes
 * that have received the same versions therefore keep the same one, in whatever order the versions arrived.
 */
export function compareVersions(a: Entry, b: Entry): number {
  if (a.time !== b.time) return a.time - b.time;
  if (a.owner !== b.owner) return a.owner > b.owner ? 1 : -1;
  if (isTombstone(a) !== isTombstone(b)) return isTombstone(a) ? 1 : -1;
  return Buffer.compare(a.value, b.value);
}

/**
 * Returns the table event that describes an entry. Returns undefined for a tombstone with less than a second left:
 * the event would carry 0 seconds, which libnetwork replaces by the full 30 minutes (moby:
 * daemon/libnetwork/networkdb/delegate.go, handleTableEvent).
 */
export function eventOf(
  entryKey: EntryKey & { readonly network: string },
  entry: Entry,
  now: number,
): TableEvent | undefined {
  const { owner: node, time, value, reapAt } = entry;
  const residualSeconds = reapAt === undefined ? 0 : Math.floor((reapAt - now) / 1000);
  if (reapAt !== undefined && residualSeconds < 1) return undefined;
  const change = reapAt === undefined ? "create" : "delete";
  return { kind: "table", change, time, node, ...entryKey, value, residualSeconds };
}

/**
 * Whether two versions say the same, whatever their times are. All tombstones do.
 */
export function saysTheSame(a: Entry, b: Entry): boolean {
  if (isTombstone(a) || isTombstone(b)) return isTombstone(a) && isTombstone(b);
  return a.owner === b.owner && Buffer.compare(a.value, b.value) === 0;
}

/** The tables of one network, including tombstones. */
export class Tables {
  readonly #tables = new Map<string, Map<string, Entry>>();
  /** The tombstones by table and key, the oldest first. */
  readonly #tombstones = new Map<string, [entryKey: EntryKey, entry: Entry]>();
  readonly #maxTombstones: number;
  /** The entries that each node owns, by table and key, without tombstones. */
  readonly #owned = new Map<string, Map<string, [entryKey: EntryKey, entry: Entry]>>();
  #live = 0;

  constructor(maxTombstones = Number.POSITIVE_INFINITY) {
    this.#maxTombstones = maxTombstones;
  }

  /** Number of entries, including tombstones. */
  get size(): number {
    return this.#live + this.#tombstones.size;
  }

  /** Number of entries, without tombstones. */
  get live(): number {
    return this.#live;
  }

  /** Whether a further tombstone would take the place of the oldest. */
  get isFullOfTombstones(): boolean {
    return this.#tombstones.size >= this.#maxTombstones;
  }

  /** Returns a node's entries, without tombstones. It reads no other entry, because each short message of a node can cause a call. */
  ownedBy(node: string): readonly [entryKey: EntryKey, entry: Entry][] {
    return [...(this.#owned.get(node)?.values() ?? [])];
  }

  /** Returns how many entries a node owns, without tombstones. */
  countOf(node: string): number {
    return this.#owned.get(node)?.size ?? 0;
  }

  /** Returns the names of the tables that hold an entry or a tombstone. */
  names(): readonly string[] {
    return [...this.#tables.keys()];
  }

  get(table: string, key: string): Entry | undefined {
    return this.#tables.get(table)?.get(key);
  }

  /** Stores a version. Forgets the oldest tombstone if there are too many. */
  set(table: string, key: string, entry: Entry): void {
    const entries = this.#tables.get(table) ?? new Map<string, Entry>();
    this.#tables.set(table, entries);
    const before = entries.get(key);
    if (before !== undefined) this.#uncount(table, key, before);
    entries.set(key, entry);
    if (isTombstone(entry)) this.#tombstones.set(`${table}\0${key}`, [{ table, key }, entry]);
    else this.#own(table, key, entry);
    if (this.#tombstones.size > this.#maxTombstones) this.#removeOldestTombstone();
  }

  remove(table: string, key: string): void {
    const entries = this.#tables.get(table);
    const entry = entries?.get(key);
    if (entries === undefined || entry === undefined) return;
    entries.delete(key);
    this.#uncount(table, key, entry);
    if (entries.size === 0) this.#tables.delete(table);
  }

  /**
   * Returns the keys and entries of one table. The table may be modified during the iteration, which then may or
   * may not include the modified entries.
   */
  list(table: string): Iterable<[key: string, entry: Entry]> {
    return this.#tables.get(table) ?? [];
  }

  /**
   * Yields every entry of every table. The tables may be modified during the iteration, which then may or may not
   * include the modified entries.
   */
  *all(): Generator<[entryKey: EntryKey, entry: Entry]> {
    for (const [table, entries] of this.#tables)
      for (const [key, entry] of entries) yield [{ table, key }, entry];
  }

  /** Like {@link Tables.all}, but yields the tombstones before the other entries. */
  *tombstonesFirst(): Generator<[entryKey: EntryKey, entry: Entry]> {
    yield* [...this.#tombstones.values()]; // a copy, because a flood of deletions would never let the loop end
    for (const one of this.all()) if (!isTombstone(one[1])) yield one;
  }

  #removeOldestTombstone(): void {
    const [oldest] = this.#tombstones.values();
    if (oldest !== undefined) this.remove(oldest[0].table, oldest[0].key);
  }

  #uncount(table: string, key: string, entry: Entry): void {
    if (isTombstone(entry)) this.#tombstones.delete(`${table}\0${key}`);
    else this.#disown(table, key, entry);
  }

  #own(table: string, key: string, entry: Entry): void {
    const owned = this.#owned.get(entry.owner) ?? new Map<string, [EntryKey, Entry]>();
    this.#owned.set(entry.owner, owned.set(`${table}\0${key}`, [{ table, key }, entry]));
    this.#live++;
  }

  #disown(table: string, key: string, { owner }: Entry): void {
    const owned = this.#owned.get(owner);
    owned?.delete(`${table}\0${key}`);
    if (owned?.size === 0) this.#owned.delete(owner);
    this.#live--;
  }

  /** Removes expired tombstones. Returns their number. */
  reap(now: number): number {
    let reaped = 0;
    for (const [{ table, key }, { reapAt }] of this.#tombstones.values()) {
      if (reapAt === undefined || reapAt > now) continue;
      this.remove(table, key);
      reaped++;
    }
    return reaped;
  }
}
