import { messageOf, type Unsubscribe } from "../../../core/index.ts";
import type { GossipLog } from "../environment.ts";
import type { EntryKey } from "./tables.ts";

/** A change to an entry of another node. Watchers receive changes in the order in which this node applied them. */
export interface TableChange {
  readonly change: "created" | "updated" | "deleted";
  readonly network: string;
  readonly table: string;
  readonly key: string;
  /** Owner of the entry. For a deletion, the last owner. */
  readonly owner: string;
  /** New value. For a deletion, the last value. */
  readonly value: Uint8Array;
  /** Value before an update; otherwise undefined. */
  readonly previous: Uint8Array | undefined;
}

/** Selects the changes that a watcher receives. A missing field matches every network or every table. */
export interface WatchFilter {
  readonly network?: string;
  readonly table?: string;
}

/** A version of an entry, as watchers see it. */
export interface VisibleEntry {
  readonly owner: string;
  readonly value: Uint8Array;
}

interface Watcher {
  readonly filter: WatchFilter;
  readonly listener: (change: TableChange) => void;
}

/**
 * Reports changes to watchers one after the other, in the order in which they happened. A change that a listener
 * causes is reported after the current one.
 */
export class Watchers {
  readonly #watchers = new Set<Watcher>();
  readonly #waiting: (() => void)[] = [];
  readonly #log: GossipLog;
  #isNotifying = false;

  constructor(log: GossipLog) {
    this.#log = log;
  }

  /** Adds a watcher. Reports `present` to this watcher only, after all changes that still wait to be reported. */
  watch(
    filter: WatchFilter,
    listener: (change: TableChange) => void,
    present: readonly TableChange[],
  ): Unsubscribe {
    const watcher = { filter, listener };
    let isOpen = true;
    this.#enqueue(() => {
      if (isOpen) this.#watchers.add(watcher);
      for (const change of present) if (isOpen) this.#call(watcher, change);
    });
    return () => {
      isOpen = false;
      this.#watchers.delete(watcher);
    };
  }

  /**
   * Reports a change of one key. `before` and `after` are the versions that watchers could see, or undefined if
   * there was none.
   */
  changed(
    entryKey: EntryKey & { readonly network: string },
    before: VisibleEntry | undefined,
    after: VisibleEntry | undefined,
  ): void {
    if (after !== undefined) {
      if (before?.owner === after.owner && Buffer.compare(before.value, after.value) === 0) return;
      const change = before === undefined ? "created" : "updated";
      this.#emit({ change, ...entryKey, owner: after.owner, value: after.value, previous: before?.value });
    } else if (before !== undefined)
      this.#emit({
        change: "deleted",
        ...entryKey,
        owner: before.owner,
        value: before.value,
        previous: undefined,
      });
  }

  #emit(change: TableChange): void {
    if (this.#watchers.size === 0 && !this.#isNotifying) return;
    this.#enqueue(() => {
      for (const watcher of [...this.#watchers]) if (this.#watchers.has(watcher)) this.#call(watcher, change);
    });
  }

  #call({ filter, listener }: Watcher, change: TableChange): void {
    if (filter.network !== undefined && filter.network !== change.network) return;
    if (filter.table !== undefined && filter.table !== change.table) return;
    try {
      listener(change);
    } catch (error) {
      this.#log.warn("network database: a watcher failed", { error: messageOf(error) });
    }
  }

  #enqueue(task: () => void): void {
    this.#waiting.push(task);
    if (this.#isNotifying) return;
    this.#isNotifying = true;
    try {
      for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift()) next();
    } finally {
      this.#isNotifying = false;
    }
  }
}
