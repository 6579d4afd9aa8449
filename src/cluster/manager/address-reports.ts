import { type Clock, type Id, waitUntil } from "../../core/index.ts";
import type { Store } from "../../store/index.ts";
import { skipAhead } from "./addresses.ts";
import { statusOf } from "./node-status.ts";
import { networkTable, nodeTable } from "./records.ts";

/** How long after its start a manager waits for the nodes' reports, and how often it looks, in ms. */
const reportsWithinMs = 5000;
const checkEveryMs = 50;

/**
 * Knows which nodes have told a manager their addresses since its start. A sole manager cannot see whether its store is a backup or a
 * snapshot, so any address that is free in its records may be in use.
 */
export class AddressReports {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #awaited = new Set<Id>();
  /** The end of the wait, in ms of the monotonic clock. */
  #end = 0;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Expects a report of each node except the manager's own, whose addresses are in the same store. */
  expect(own: Id): void {
    for (const { id } of nodeTable.list(this.#store)) if (id !== own) this.#awaited.add(id);
    this.#end = this.#clock.monotonic() + reportsWithinMs;
  }

  /** Notes that the records have all addresses of a node. */
  hear(node: Id): void {
    this.#awaited.delete(node);
  }

  /** Whether reports are missing. */
  get isWaiting(): boolean {
    return this.#awaited.size > 0;
  }

  /** Resolves when the manager may give out free addresses. Throws the store's errors. */
  async untilComplete(): Promise<void> {
    if (!this.isWaiting) return;
    const mayCome = (node: Id) => !["down", "away"].includes(statusOf(this.#store, node).state);
    const times = { withinMs: this.#end - this.#clock.monotonic(), everyMs: checkEveryMs };
    await waitUntil(this.#clock, times, () => ![...this.#awaited].some(mayCome));
    const missing = this.#awaited.size;
    this.#awaited.clear();
    if (missing > 0)
      await this.#store.transact((transaction) => {
        for (const network of networkTable.list(transaction)) skipAhead(transaction, network);
      });
  }
}
