// A system call, an HTTP chunk or a step of an async generator costs more than a log line itself, so streams
// carry batches. A batch holds what is already available. Nothing waits for one to fill.

/** A writer waits once this much is queued, in bytes or characters. */
const maxQueuedSize = 65_536;

/** Joins the items that are added in one tick, or while the previous batch is being sent. */
export class Batcher<Item> {
  readonly #send: (items: readonly Item[]) => Promise<unknown>;
  readonly #queue: Item[] = [];
  #queuedSize = 0;
  #sent: Promise<unknown> = Promise.resolve();
  #hasFailed = false;

  /** `send` gets one batch at a time. Once it rejects, nothing more is sent. */
  constructor(send: (items: readonly Item[]) => Promise<unknown>) {
    this.#send = send;
  }

  /** Queues an item. If the queue is full, waits until it has been sent. Throws if sending has failed. */
  async add(item: Item, size: number): Promise<void> {
    if (this.#queue.push(item) === 1) {
      this.#sent = this.#sendAfter(this.#sent);
      this.#sent.catch(() => {
        this.#hasFailed = true; // the next `add` or the disposal throws the error
      });
    }
    this.#queuedSize += size;
    if (this.#hasFailed || this.#queuedSize >= maxQueuedSize) await this.#sent;
  }

  /** Waits until every item has been sent. Throws if sending has failed. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#sent;
  }

  async #sendAfter(previous: Promise<unknown>): Promise<void> {
    await previous;
    await new Promise((resolve) => process.nextTick(resolve)); // after all promise callbacks that are ready
    this.#queuedSize = 0;
    await this.#send(this.#queue.splice(0));
  }
}

/** Yields the converted items as one batch, unless there are none. If `convert` throws, the earlier ones come first. */
export function* mapBatch<From, To>(items: Iterable<From>, convert: (item: From) => To) {
  const batch: To[] = [];
  try {
    for (const item of items) batch.push(convert(item));
  } finally {
    if (batch.length > 0) yield batch;
  }
}

/** Yields each line that ends with a newline, including that newline. */
export function* eachLine(text: Buffer): Generator<Buffer> {
  for (let from = 0, end = text.indexOf(0x0a); end >= 0; from = end + 1, end = text.indexOf(0x0a, from))
    yield text.subarray(from, end + 1);
}
