import type { Clock, Id, Unsubscribe } from "../../core/index.ts";
import type { Store, StoreKey } from "../../store/index.ts";
import type { AnyTable } from "../cluster-table.ts";
import { firstMessage } from "../known-records.ts";
import type { RecordChanges } from "../protocol.ts";
import { type Address, addressOf, NodeView } from "./node-view.ts";
import { Quota } from "./quota.ts";
import { TurnBudget } from "./turn-budget.ts";

/** So many records go out in one turn of the event loop, in about 20 ms. A message costs as much as some records, besides its own. */
const recordsPerTurn = 4000;
const recordsPerMessage = 40;

/**
 * The messages with changes to all nodes together. A change reaches thousands of nodes at once. During a long row of changes, each stream
 * waits for its turn, and its message gets longer. A message takes about 0.3 ms, so the streams never take all of the manager's time.
 * Messages with a node's own records have such a rate too. Otherwise a worker that keeps a network busy would delay the tasks of all nodes.
 */
const messageRate = { perSecond: 500, burst: 2500 };

/** What the manager knows about one open stream. */
interface Stream {
  /** The keys that have changed since its last message. */
  readonly changed: Set<StoreKey>;
  /** Whether one of them is for this node alone. */
  hasOwn: boolean;
  /** Called for the first of these keys, and for the first own one. */
  wake: () => void;
  /** The turn for shared changes that it has reserved and not used, in ms of the monotonic clock. */
  sharedTurn?: number | undefined;
}

/**
 * Sends each node the records that concern it. A commit touches only the streams that get one of its records. The changes that come
 * while a stream waits for its turn, or for its node, share one message.
 */
export class RecordStreams {
  readonly #store: Store;
  readonly #tables: readonly AnyTable[];
  readonly #clock: Clock;
  readonly #messages: Quota;
  readonly #budget = new TurnBudget(recordsPerTurn);
  readonly #listeners = new Map<Address, Set<Stream>>();
  /** Absent while no stream is open. */
  #unwatch: Unsubscribe | undefined;

  constructor(store: Store, tables: readonly AnyTable[], clock: Clock) {
    this.#clock = clock;
    this.#messages = new Quota(clock, messageRate);
    this.#store = store;
    this.#tables = tables;
  }

  /** Returns all records that a node gets. */
  all(node: Id): RecordChanges {
    return firstMessage(new NodeView(this.#store, this.#tables, node, () => {}).readAll(), "");
  }

  /** Yields the records that a node lacks, and then each change, until `signal` fires. `known` is as in RecordsRequest. */
  async *open(node: Id, known: string, signal: AbortSignal): AsyncIterable<RecordChanges> {
    const stream: Stream = { changed: new Set(), hasOwn: false, wake: () => {} };
    const view = new NodeView(this.#store, this.#tables, node, (address, gets) =>
      this.#listen(stream, address, gets),
    );
    signal.addEventListener("abort", () => stream.wake(), { once: true });
    try {
      yield await this.#budget.run((spend) => {
        const all = view.readAll();
        spend(recordsPerMessage + all.length);
        return firstMessage(all, known);
      });
      while (!signal.aborted) {
        await this.#untilTurn(stream, signal);
        if (signal.aborted) return;
        yield await this.#budget.run((spend) => {
          const changes = view.readChanges(stream.changed);
          stream.changed.clear();
          stream.hasOwn = false;
          spend(recordsPerMessage + changes.size);
          return { Complete: false, Records: Object.fromEntries(changes) };
        });
      }
    } finally {
      view.close();
    }
  }

  /** Resolves when a stream has changes and may send them, or when `signal` has fired. */
  async #untilTurn(stream: Stream, signal: AbortSignal): Promise<void> {
    if (stream.changed.size === 0)
      await new Promise<void>((resolve) => {
        stream.wake = resolve;
      });
    const reserve = (kind: "shared" | "own") =>
      this.#clock.monotonic() + (this.#messages.reserve(kind, 1, Number.POSITIVE_INFINITY) ?? 0);
    if (!signal.aborted && !stream.hasOwn) {
      stream.sharedTurn ??= reserve("shared");
      await this.#sleepUntil(stream.sharedTurn, stream);
      if (!stream.hasOwn) stream.sharedTurn = undefined;
    }
    if (!signal.aborted && stream.hasOwn) await this.#sleepUntil(reserve("own"), stream);
  }

  /** Resolves at a time of the monotonic clock, or when the stream is woken. */
  async #sleepUntil(time: number, stream: Stream): Promise<void> {
    const waitMs = time - this.#clock.monotonic();
    if (waitMs <= 0) return;
    const woken = new AbortController();
    stream.wake = () => woken.abort();
    await this.#clock.sleep(waitMs, woken.signal).catch(() => {}); // an own record has come, or the stream ends
  }

  #listen(stream: Stream, address: Address, listens: boolean): void {
    const streams = this.#listeners.get(address) ?? new Set<Stream>();
    if (listens) this.#listeners.set(address, streams.add(stream));
    else if (streams.delete(stream) && streams.size === 0) this.#listeners.delete(address);
    if (this.#listeners.size > 0) this.#unwatch ??= this.#watch();
    else {
      this.#unwatch?.();
      this.#unwatch = undefined;
    }
  }

  #watch(): Unsubscribe {
    return this.#store.watch("", ({ writes }) => {
      for (const { key } of writes) {
        const address = addressOf(this.#tables, key);
        const isOwn = address.startsWith("one node");
        for (const stream of this.#listeners.get(address) ?? []) {
          if (stream.changed.size === 0 || (isOwn && !stream.hasOwn)) stream.wake();
          stream.changed.add(key);
          stream.hasOwn ||= isOwn;
        }
      }
    });
  }
}
