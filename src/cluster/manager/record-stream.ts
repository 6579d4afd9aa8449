import { type Clock, type Id, TickBudget, type Unsubscribe } from "../../core/index.ts";
import type { Store, StoreKey } from "../../core/store/index.ts";
import type { RecordChanges } from "../protocol.ts";
import type { AnyTable } from "../records/cluster-table.ts";
import { firstMessage } from "../records/known-records.ts";
import { RateLimiter } from "../rpc/rate-limiter.ts";
import { NodeView, type RecordScope, scopeOf } from "./node-view.ts";

/** Work budget per event-loop iteration (about 20 ms) and the fixed cost of a message, both in records. */
const recordsPerTick = 4000;
const recordsPerMessage = 40;

/**
 * Rate limit for change messages across all nodes. One change can fan out to thousands of nodes at about 0.3
 * ms per message, so under sustained churn streams wait and batch their changes instead of saturating the
 * manager. Node-specific records get a separate bucket with the same rate, so that one worker churning a
 * network cannot delay every node's tasks.
 */
const messageRate = { perSecond: 500, burst: 2500 };

interface Stream {
  /** Keys changed since the last message. */
  readonly changed: Set<StoreKey>;
  /** Whether any changed key is specific to this node. */
  hasOwn: boolean;
  /** Wakes the sender when the first change, or the first node-specific change, is queued. */
  wake: () => void;
  /** When the rate limiter next allows this stream to send shared records, in monotonic ms. */
  sharedSlot?: number | undefined;
}

/**
 * Streams the relevant records to each node. A commit wakes only the affected streams. Changes that arrive
 * during rate limiting or backpressure are batched into one message.
 */
export class RecordStreams {
  readonly #store: Store;
  readonly #tables: readonly AnyTable[];
  readonly #clock: Clock;
  readonly #messages: RateLimiter;
  /** One change can wake thousands of streams, which must not delay heartbeats. */
  readonly #budget = new TickBudget(recordsPerTick);
  readonly #listeners = new Map<RecordScope, Set<Stream>>();
  /** Undefined while no stream is open. */
  #unwatch: Unsubscribe | undefined;

  constructor(store: Store, tables: readonly AnyTable[], clock: Clock) {
    this.#clock = clock;
    this.#messages = new RateLimiter(clock, messageRate);
    this.#store = store;
    this.#tables = tables;
  }

  /** Returns a snapshot of the records visible to a node. */
  all(node: Id): RecordChanges {
    return firstMessage(new NodeView(this.#store, this.#tables, node, () => {}).readAll(), "");
  }

  /** Yields the records missing from `known` (see RecordsRequest), then changes until aborted. */
  async *open(node: Id, known: string, signal: AbortSignal): AsyncIterable<RecordChanges> {
    const stream: Stream = { changed: new Set(), hasOwn: false, wake: () => {} };
    using view = new NodeView(this.#store, this.#tables, node, (scope, active) =>
      this.#listen(stream, scope, active),
    );
    signal.addEventListener("abort", () => stream.wake(), { once: true });
    yield await this.#budget.run((spend) => {
      const all = view.readAll();
      spend(recordsPerMessage + all.length);
      return firstMessage(all, known);
    });
    while (!signal.aborted) {
      await this.#waitForSlot(stream, signal);
      if (signal.aborted) return;
      yield await this.#budget.run((spend) => {
        const changes = view.readChanges(stream.changed);
        stream.changed.clear();
        stream.hasOwn = false;
        spend(recordsPerMessage + changes.size);
        return { Complete: false, Records: Object.fromEntries(changes) };
      });
    }
  }

  /** Resolves when the stream has changes and the rate limit allows sending, or on abort. */
  async #waitForSlot(stream: Stream, signal: AbortSignal): Promise<void> {
    if (stream.changed.size === 0)
      await new Promise<void>((resolve) => {
        stream.wake = resolve;
      });
    const reserve = (kind: "shared" | "own") =>
      this.#clock.monotonic() + (this.#messages.reserve(kind, 1, Number.POSITIVE_INFINITY) ?? 0);
    if (!signal.aborted && !stream.hasOwn) {
      stream.sharedSlot ??= reserve("shared");
      await this.#sleepUntil(stream.sharedSlot, stream);
      if (!stream.hasOwn) stream.sharedSlot = undefined;
    }
    if (!signal.aborted && stream.hasOwn) await this.#sleepUntil(reserve("own"), stream);
  }

  /** Sleeps until the given monotonic time or until the stream is woken. */
  async #sleepUntil(time: number, stream: Stream): Promise<void> {
    const waitMs = time - this.#clock.monotonic();
    if (waitMs <= 0) return;
    const woken = new AbortController();
    stream.wake = () => woken.abort();
    await this.#clock.sleep(waitMs, woken.signal).catch(() => {}); // woken by a node-specific record or abort
  }

  #listen(stream: Stream, scope: RecordScope, listens: boolean): void {
    const streams = this.#listeners.get(scope) ?? new Set<Stream>();
    if (listens) this.#listeners.set(scope, streams.add(stream));
    else if (streams.delete(stream) && streams.size === 0) this.#listeners.delete(scope);
    if (this.#listeners.size > 0) this.#unwatch ??= this.#watch();
    else {
      this.#unwatch?.();
      this.#unwatch = undefined;
    }
  }

  #watch(): Unsubscribe {
    return this.#store.watch("", ({ writes }) => {
      for (const { key } of writes) {
        const scope = scopeOf(this.#tables, key);
        const isOwn = scope.startsWith("one node");
        for (const stream of this.#listeners.get(scope) ?? []) {
          if (stream.changed.size === 0 || (isOwn && !stream.hasOwn)) stream.wake();
          stream.changed.add(key);
          stream.hasOwn ||= isOwn;
        }
      }
    });
  }
}
