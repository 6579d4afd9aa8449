import { WeftError } from "../index.ts";

/** Tracks whether a store is usable and which commits are in flight. */
export class Lifetime {
  readonly #name: string;
  readonly #commits = new Set<Promise<unknown>>();
  #working = false;
  #closed: Promise<void> | undefined;

  /** `name` identifies the store in error messages. */
  constructor(name: string) {
    this.#name = name;
  }

  get commits(): ReadonlySet<Promise<unknown>> {
    return this.#commits;
  }

  /** Whether {@link close} has been called. Commits may still be in progress. */
  get isClosed(): boolean {
    return this.#closed !== undefined;
  }

  /** Throws STORE if the store is closed, or INTERNAL if called from a transaction callback. */
  check(): void {
    if (this.#closed !== undefined) throw new WeftError("STORE", `${this.#name} is closed`);
    if (this.#working) {
      throw new WeftError(
        "INTERNAL",
        "cannot access the store directly inside a transaction callback. Use the transaction instead",
      );
    }
  }

  /** Runs a transaction callback, forbidding direct use of the store until it returns. */
  work<T>(run: () => T): T {
    this.#working = true;
    try {
      return run();
    } finally {
      this.#working = false;
    }
  }

  /** Registers `commit` so that {@link close} waits for it, and returns it. */
  track<T>(commit: Promise<T>): Promise<T> {
    this.#commits.add(commit);
    const done = () => this.#commits.delete(commit);
    commit.then(done, done);
    return commit;
  }

  /** Marks the store closed and calls `release` once, after in-flight commits have settled. */
  close(release: () => Promise<void>): Promise<void> {
    this.#closed ??= Promise.allSettled(this.#commits).then(release);
    return this.#closed;
  }
}
