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

interface Table {
  readonly entries: Map<string, Entry>;
  /** Keys of the deleted entries, so that `reap` need not visit all entries. */
  readonly tombstones: Set<string>;
}

/** The tables of one network, including tombstones. */
export class Tables {
  readonly #tables = new Map<string, Table>();
  /** Number of entries that each node owns, tombstones included. */
  readonly #owned = new Map<string, number>();
  #size = 0;

  /** Number of entries, including tombstones. */
  get size(): number {
    return this.#size;
  }

  /** Whether a node owns an entry or a tombstone. */
  hasOwner(node: string): boolean {
    return this.#owned.has(node);
  }

  /** Returns how many entries and tombstones a node owns. */
  countOf(node: string): number {
    return this.#owned.get(node) ?? 0;
  }

  /** Returns the names of the tables that hold an entry or a tombstone. */
  names(): readonly string[] {
    return [...this.#tables.keys()];
  }

  get(table: string, key: string): Entry | undefined {
    return this.#tables.get(table)?.entries.get(key);
  }

  set(table: string, key: string, entry: Entry): void {
    let found = this.#tables.get(table);
    if (found === undefined) {
      found = { entries: new Map(), tombstones: new Set() };
      this.#tables.set(table, found);
    }
    const before = found.entries.get(key);
    found.entries.set(key, entry);
    if (before?.owner !== entry.owner) {
      this.#count(entry.owner, 1);
      if (before !== undefined) this.#count(before.owner, -1);
    }
    if (before === undefined) this.#size++;
    if (isTombstone(entry)) found.tombstones.add(key);
    else found.tombstones.delete(key);
  }

  remove(table: string, key: string): void {
    const found = this.#tables.get(table);
    const entry = found?.entries.get(key);
    if (found === undefined || entry === undefined) return;
    found.entries.delete(key);
    found.tombstones.delete(key);
    this.#count(entry.owner, -1);
    this.#size--;
    if (found.entries.size === 0) this.#tables.delete(table);
  }

  /**
   * Returns the keys and entries of one table. The table may be modified during the iteration, which then may or
   * may not include the modified entries.
   */
  list(table: string): Iterable<[key: string, entry: Entry]> {
    return this.#tables.get(table)?.entries ?? [];
  }

  /**
   * Yields every entry of every table. The tables may be modified during the iteration, which then may or may not
   * include the modified entries.
   */
  *all(): Generator<[entryKey: EntryKey, entry: Entry]> {
    for (const [table, { entries }] of this.#tables)
      for (const [key, entry] of entries) yield [{ table, key }, entry];
  }

  #count(owner: string, change: number): void {
    const owned = (this.#owned.get(owner) ?? 0) + change;
    if (owned === 0) this.#owned.delete(owner);
    else this.#owned.set(owner, owned);
  }

  /** Removes expired tombstones. Returns their number. */
  reap(now: number): number {
    let reaped = 0;
    for (const [table, { entries, tombstones }] of this.#tables)
      for (const key of tombstones) {
        const reapAt = entries.get(key)?.reapAt;
        if (reapAt === undefined || reapAt > now) continue;
        this.remove(table, key);
        reaped++;
      }
    return reaped;
  }
}
