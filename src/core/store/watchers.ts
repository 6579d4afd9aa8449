import { Events, isWeftError, type Unsubscribe } from "../index.ts";
import { checkPrefix } from "./key.ts";
import type { Writes } from "./overlay.ts";
import type { StoreChange, StoreWrite } from "./store.ts";

export interface Commit {
  readonly revision: number;
  readonly writes: Writes;
}

/** Notifies a store's listeners of durable commits, in revision order. */
export class Watchers {
  readonly #events = new Events<Commit>();
  /** Commits not yet known to be durable, in revision order. */
  #pending: Commit[] = [];

  readonly #isClosed: () => boolean;

  constructor(isClosed: () => boolean) {
    this.#isClosed = isClosed;
  }

  /** Calls `listener` with the changes under `prefix` for each commit that has any. */
  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    checkPrefix(prefix);
    return this.#events.subscribe((commit) => {
      const change = changeUnder(prefix, commit);
      try {
        if (change.writes.length > 0) listener(change);
      } catch (error) {
        // Commits can complete while the store is closing. Don't crash if a listener then reads from the
        // closed store.
        if (!(this.#isClosed() && isWeftError(error, "STORE"))) throw error;
      }
    });
  }

  /** Registers a commit that is not yet durable. Must be called in revision order. */
  add(commit: Commit): void {
    this.#pending.push(commit);
  }

  /** Marks `commit` and all earlier commits as durable, and notifies listeners of them. */
  markDurable(commit: Commit): void {
    const ready = this.#pending.filter((other) => other.revision <= commit.revision);
    this.#pending = this.#pending.filter((other) => other.revision > commit.revision);
    for (const each of ready) this.#events.emit(each);
  }

  /** Discards a failed commit. The next commit reuses its revision. */
  discard(commit: Commit): void {
    this.#pending = this.#pending.filter((other) => other !== commit);
  }
}

function changeUnder(prefix: string, commit: Commit): StoreChange {
  const writes: StoreWrite[] = [];
  for (const [key, value] of commit.writes) if (key.startsWith(prefix)) writes.push({ key, value });
  return { revision: commit.revision, writes };
}
