import { Events, isWeftError, type Unsubscribe } from "../core/index.ts";
import { checkPrefix } from "./key.ts";
import type { Writes } from "./overlay.ts";
import type { StoreChange, StoreWrite } from "./store.ts";

/** A commit, with its writes. */
export interface Commit {
  readonly revision: number;
  readonly writes: Writes;
}

/** Notifies a store's listeners of durable commits, in the order of their revisions. */
export class Watchers {
  readonly #events = new Events<Commit>();
  /** Commits that are not known to be durable yet, in the order of their revisions. */
  #pending: Commit[] = [];

  readonly #isClosed: () => boolean;

  constructor(isClosed: () => boolean) {
    this.#isClosed = isClosed;
  }

  /** Calls `listener` for each commit that changes keys beginning with `prefix`, and passes only these changes. */
  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    checkPrefix(prefix);
    return this.#events.subscribe((commit) => {
      const change = changeBelow(prefix, commit);
      try {
        if (change.writes.length > 0) listener(change);
      } catch (error) {
        // Commits can complete while the store is closing. A listener that then reads it must not crash the process.
        if (!(this.#isClosed() && isWeftError(error, "STORE"))) throw error;
      }
    });
  }

  /** Registers a commit that is not durable yet. Must be called in the order of revisions. */
  made(commit: Commit): void {
    this.#pending.push(commit);
  }

  /**
   * Reports that `commit` is durable. All earlier commits are durable then too, even if they have not been reported
   * yet.
   */
  durable(commit: Commit): void {
    const ready = this.#pending.filter((other) => other.revision <= commit.revision);
    this.#pending = this.#pending.filter((other) => other.revision > commit.revision);
    for (const each of ready) this.#events.emit(each);
  }

  /** Reports that `commit` failed. The next commit has the same revision. */
  lost(commit: Commit): void {
    this.#pending = this.#pending.filter((other) => other !== commit);
  }
}

function changeBelow(prefix: string, commit: Commit): StoreChange {
  const writes: StoreWrite[] = [];
  for (const [key, value] of commit.writes) if (key.startsWith(prefix)) writes.push({ key, value });
  return { revision: commit.revision, writes };
}
