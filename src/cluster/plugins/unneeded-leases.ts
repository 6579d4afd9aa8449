import type { Id } from "../../core/index.ts";
import type { StoreReader, Table } from "../../store/index.ts";
import type { ManagerParts } from "../feature.ts";
import { isNeeded } from "../manager/addresses.ts";
import { networkTable, retiredTable } from "../manager/records.ts";
import {
  type AddressRecord,
  addressLeaseTable,
  draftTable,
  leasesOf,
  type PoolRecord,
  poolLeaseTable,
} from "./records.ts";

/** How long the cluster keeps an address that nobody has, in ms. The manager that has ordered it takes it sooner. */
const idleMs = 10_000;
/** Orders wait while addresses go back, and a worker can let thousands go at once. */
const mostAtOnce = 16;

/** Decides which pools and addresses go back to an IPAM plugin. */
export class UnneededLeases {
  readonly #manager: ManagerParts;
  readonly #plugin: string;
  /** Since when nobody has each address, by its lease's key, in ms of the monotonic clock. */
  #idle = new Map<string, number>();

  constructor(manager: ManagerParts, plugin: string) {
    this.#manager = manager;
    this.#plugin = plugin;
  }

  /** Marks what has to go back. Returns whether a lease has to go back, or waits for an answer. */
  async mark(): Promise<boolean> {
    const { store, clock } = this.#manager;
    const now = clock.monotonic();
    const idle = leasesOf(store, addressLeaseTable, this.#plugin).filter(([, lease]) => isIdle(store, lease));
    this.#idle = new Map(idle.map(([key]) => [key, this.#idle.get(key) ?? now]));
    const old = [...this.#idle].filter(([, since]) => now - since >= idleMs).slice(0, mostAtOnce);
    const isIdleForLong = (key: string) => old.some(([other]) => other === key);
    const hasAddresses = await this.#markIn(
      addressLeaseTable,
      (reader, key, lease) =>
        !hasSubnets(reader, lease.network) || (isIdleForLong(key) && isIdle(reader, lease)),
    );
    const hasPools = await this.#markIn(
      poolLeaseTable,
      (reader, _, lease) => !hasSubnets(reader, lease.network),
    );
    return hasAddresses || hasPools;
  }

  /** Lets the time begin again for the idle addresses of a network. */
  keepLonger(network: Id): void {
    for (const key of this.#idle.keys()) if (key.startsWith(network)) this.#idle.delete(key);
  }

  async #markIn<Lease extends PoolRecord | AddressRecord>(
    table: Table<Lease>,
    isUnneeded: (reader: StoreReader, key: string, lease: Lease) => boolean,
  ): Promise<boolean> {
    const { store } = this.#manager;
    const dueIn = (reader: StoreReader) =>
      leasesOf(reader, table, this.#plugin).filter(
        ([key, lease]) => lease.answer !== undefined && !lease.isReturning && isUnneeded(reader, key, lease),
      );
    if (dueIn(store).length > 0)
      await store.transact((transaction) => {
        for (const [key, lease] of dueIn(transaction))
          table.put(transaction, key, { ...lease, isReturning: true });
      });
    return leasesOf(store, table, this.#plugin).some(
      ([, { answer, isReturning }]) => answer === undefined || isReturning,
    );
  }
}

/** Whether a network uses what its plugin has given. A draft that still wants subnets starts anew, because its leader has ended. */
function hasSubnets(reader: StoreReader, network: Id): boolean {
  const draft = draftTable.get(reader, network);
  if (draft !== undefined) return draft.wanted === undefined && draft.failure === undefined;
  return networkTable.has(reader, network) || retiredTable.has(reader, network);
}

function isIdle(reader: StoreReader, { network, answer, isOfNetwork }: AddressRecord): boolean {
  return answer !== undefined && !isOfNetwork && !isNeeded(reader, network, answer);
}
