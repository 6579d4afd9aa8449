import type { Id } from "../../core/index.ts";
import type { StoreReader, Table } from "../../core/store/index.ts";
import type { ManagerDeps } from "../feature.ts";
import { isAllocated } from "../records/addresses.ts";
import {
  type AddressRecord,
  addressLeaseTable,
  draftTable,
  leasesOf,
  type PoolRecord,
  poolLeaseTable,
} from "../records/plugin-records.ts";
import { networkTable, retiredTable } from "../records/records.ts";

/** How long an unassigned address stays leased. Long enough for its requester to assign it. */
const idleMs = 10_000;
/** Maximum idle addresses to release per pass, so that a large backlog can't delay new requests. */
const maxBatchSize = 16;

/** Decides which pools and addresses to release to an IPAM plugin. */
export class UnneededLeases {
  readonly #manager: ManagerDeps;
  readonly #plugin: string;
  /** When each address became unassigned, in monotonic ms, by lease key. */
  #idle = new Map<string, number>();

  constructor(manager: ManagerDeps, plugin: string) {
    this.#manager = manager;
    this.#plugin = plugin;
  }

  /** Marks unneeded leases. Returns whether any lease is awaiting release or a plugin response. */
  async mark(): Promise<boolean> {
    const { store, clock } = this.#manager;
    const now = clock.monotonic();
    const idle = leasesOf(store, addressLeaseTable, this.#plugin).filter(([, lease]) => isIdle(store, lease));
    this.#idle = new Map(idle.map(([key]) => [key, this.#idle.get(key) ?? now]));
    const old = [...this.#idle].filter(([, since]) => now - since >= idleMs).slice(0, maxBatchSize);
    const isExpired = (key: string) => old.some(([other]) => other === key);
    const hasAddresses = await this.#markIn(
      addressLeaseTable,
      (reader, key, lease) => !hasSubnets(reader, lease.network) || (isExpired(key) && isIdle(reader, lease)),
    );
    const hasPools = await this.#markIn(
      poolLeaseTable,
      (reader, _, lease) => !hasSubnets(reader, lease.network),
    );
    return hasAddresses || hasPools;
  }

  resetIdle(network: Id): void {
    for (const key of this.#idle.keys()) if (key.startsWith(network)) this.#idle.delete(key);
  }

  async #markIn<Lease extends PoolRecord | AddressRecord>(
    table: Table<Lease>,
    isUnneeded: (reader: StoreReader, key: string, lease: Lease) => boolean,
  ): Promise<boolean> {
    const { store } = this.#manager;
    const dueIn = (reader: StoreReader) =>
      leasesOf(reader, table, this.#plugin).filter(
        ([key, lease]) =>
          lease.response !== undefined && !lease.isReleasing && isUnneeded(reader, key, lease),
      );
    if (dueIn(store).length > 0)
      await store.transact((transaction) => {
        for (const [key, lease] of dueIn(transaction))
          table.put(transaction, key, { ...lease, isReleasing: true });
      });
    return leasesOf(store, table, this.#plugin).some(
      ([, { response, isReleasing }]) => response === undefined || isReleasing,
    );
  }
}

/** Whether a network still needs its leases. Partial allocations by a previous leader don't count. */
function hasSubnets(reader: StoreReader, network: Id): boolean {
  const draft = draftTable.get(reader, network);
  if (draft !== undefined) return draft.wanted === undefined && draft.failure === undefined;
  return networkTable.has(reader, network) || retiredTable.has(reader, network);
}

function isIdle(reader: StoreReader, { network, response, isReserved }: AddressRecord): boolean {
  return response !== undefined && !isReserved && !isAllocated(reader, network, response);
}
