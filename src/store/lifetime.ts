import { WeftError } from "../core/index.ts";

/** Tracks whether a store may be used, and which commits are in progress. */
export class Lifetime {
  readonly #name: string;
  readonly #commits = new Set<Promise<unknown>>();
  #working = false;
  #closed: Promise<void> | undefined;

  /** `name` is the store's name in error messages. */
  constructor(name: string) {
    this.#name = name;
  }

  /** The commits in progress. */
  get commits(): ReadonlySet<Promise<unknown>> {
    return this.#commits;
  }

  /** Whether {@link close} has been called. Commits may still be in progress. */
  get isClosed(): boolean {
    return this.#closed !== undefined;
  }

  /** Throws STORE when the store is closed, and INTERNAL inside a transaction's function. */
  check(): void {
    if (this.#closed !== undefined) throw new WeftError("STORE", `${this.#name} is closed`);
    if (this.#working) {
      throw new WeftError(
        "INTERNAL",
        "the store was used inside a transaction's function: use only the transaction there",
      );
    }
  }

  /** Runs a transaction's function. The store itself cannot be used meanwhile. */
  work<T>(run: () => T): T {
    this.#working = true;
    try {
      return run();
    } finally {
      this.#working = false;
    }
  }

  /** Returns `commit`, and makes {@link close} wait for it. */
  track<T>(commit: Promise<T>): Promise<T> {
    this.#commits.add(commit);
    const done = () => this.#commits.delete(commit);
    commit.then(done, done);
    return commit;
  }

  /** Refuses all further use. Calls `release` once, when no commit is in progress. */
  close(release: () => Promise<void>): Promise<void> {
    this.#closed ??= Promise.allSettled(this.#commits).then(release);
    return this.#closed;
  }
}
