/** A per-key mutex. Tasks with the same key run serially, and different keys run concurrently. */
export class KeyedLock {
  readonly #tails = new Map<string, Promise<unknown>>();

  /** Runs `task` once all earlier tasks for `key` have settled, and returns its result. */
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

/** Runs one batch at a time per key. Items added while a batch is running go into the next one. */
export class KeyedBatches<Item> {
  readonly #lock = new KeyedLock();
  readonly #next = new Map<string, { readonly items: Item[]; readonly done: Promise<void> }>();

  /** Queues `item` and waits for its batch. Each batch runs the `work` passed with its first item. */
  add(key: string, item: Item, work: (items: readonly Item[]) => Promise<void>): Promise<void> {
    const next = this.#next.get(key);
    next?.items.push(item);
    if (next !== undefined) return next.done;
    const items = [item];
    let started = false;
    const done = this.#lock.run(key, () => {
      started = true;
      this.#next.delete(key);
      return work(items);
    });
    if (!started) this.#next.set(key, { items, done });
    return done;
  }
}

/** Limits the number of concurrent tasks. The rest wait in FIFO order. */
export class ConcurrencyLimit {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(maxRunning: number) {
    this.#free = maxRunning;
  }

  /** Runs `task` as soon as a slot is free, and returns its result. */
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
