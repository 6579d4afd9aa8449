import { type Clock, type Id, waitUntil } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { skipAhead } from "../records/addresses.ts";
import { statusOf } from "../records/node-status.ts";
import { networkTable, nodeTable } from "../records/records.ts";

/** How long a manager waits for address reports after startup, and the polling interval. */
const reportTimeoutMs = 5000;
const pollIntervalMs = 50;

/**
 * Tracks which nodes have reported their addresses since the manager started. A single manager cannot tell
 * whether its store was restored from a backup or snapshot, so any address recorded as free may be in use.
 */
export class AddressReports {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #awaited = new Set<Id>();
  /** When to stop waiting, in monotonic ms. */
  #deadline = 0;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Expects a report from every node except the local one, which shares the manager's store. */
  expect(self: Id): void {
    for (const { id } of nodeTable.list(this.#store)) if (id !== self) this.#awaited.add(id);
    this.#deadline = this.#clock.monotonic() + reportTimeoutMs;
  }

  /** Notes that all of a node's addresses have been recorded. */
  markReported(node: Id): void {
    this.#awaited.delete(node);
  }

  /** Whether any reports are outstanding. */
  get isWaiting(): boolean {
    return this.#awaited.size > 0;
  }

  /** Resolves once it is safe to allocate addresses. Propagates store errors. */
  async untilComplete(): Promise<void> {
    if (!this.isWaiting) return;
    const mayReport = (node: Id) => !["down", "away"].includes(statusOf(this.#store, node).state);
    const times = { timeoutMs: this.#deadline - this.#clock.monotonic(), intervalMs: pollIntervalMs };
    await waitUntil(this.#clock, times, () => ![...this.#awaited].some(mayReport));
    const missing = this.#awaited.size;
    this.#awaited.clear();
    if (missing > 0)
      await this.#store.transact((transaction) => {
        for (const network of networkTable.list(transaction)) skipAhead(transaction, network);
      });
  }
}
