/** Runs the tasks of each key one after the other. Tasks of different keys run side by side. */
export class KeyedLock {
  readonly #tails = new Map<string, Promise<unknown>>();

  /** Runs `task` after all earlier tasks of `key` have ended, even if some have failed. Returns its result. */
  run<T>(key: string, task: () => Promise<T>): Promise<T> {
    const previous = this.#tails.get(key);
    const current = previous === undefined ? task() : previous.then(task, task);
    const tail = current.catch(() => {});
    this.#tails.set(key, tail);
    void tail.then(() => {
      if (this.#tails.get(key) === tail) this.#tails.delete(key);
    });
    return current;
  }
}

/** Runs one batch of each key at a time. The items that come during a batch share the next one. */
export class KeyedBatches<Item> {
  readonly #lock = new KeyedLock();
  readonly #next = new Map<string, { readonly items: Item[]; readonly ended: Promise<void> }>();

  /** Resolves or rejects when the batch with `item` has ended. All calls with one key have to give the same kind of `work`. */
  add(key: string, item: Item, work: (items: readonly Item[]) => Promise<void>): Promise<void> {
    const next = this.#next.get(key);
    next?.items.push(item);
    if (next !== undefined) return next.ended;
    const items = [item];
    let hasBegun = false;
    const ended = this.#lock.run(key, () => {
      hasBegun = true;
      this.#next.delete(key);
      return work(items);
    });
    if (!hasBegun) this.#next.set(key, { items, ended });
    return ended;
  }
}

/** Limits how many tasks run at the same time. Further tasks wait in the order of their requests. */
export class ConcurrencyLimit {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(maxRunning: number) {
    this.#free = maxRunning;
  }

  /** Runs `task` as soon as there is room. Returns its result. */
  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free++;
      else next();
    }
  }
}
