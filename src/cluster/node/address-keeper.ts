import { type Clock, type Id, type Job, type Jobs, shortId, WeftError, waitUntil } from "../../core/index.ts";
import type { ClusterNetwork } from "../manager/records.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { ManagerCaller } from "../manager-route.ts";
import { type NodeIpam, poolIdOf } from "./node-ipam.ts";
import type { NodeRecords } from "./node-records.ts";

export interface AddressKeeperInit {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly ipam: NodeIpam;
  readonly jobs: Jobs;
  readonly clock: Clock;
  /** Whether the node's records are in sync with a manager. */
  readonly isFollowing: () => boolean;
  /** Sends node info, including the subnets this host uses, to the managers. */
  readonly tellFacts: () => Promise<void>;
}

/** How often a node compares its addresses with the managers' records. */
const compareEveryMs = 5000;
/** How long after startup new endpoints wait for the first comparison, and the poll interval. */
const firstComparisonWithinMs = 2000;
const checkEveryMs = 20;

/**
 * Reconciles this node's addresses with the managers' records. They can diverge when either side's store is
 * restored from a backup or snapshot.
 */
export class AddressKeeper {
  readonly #init: AddressKeeperInit;
  /** Fails with ADDRESS_IN_USE while one of this node's addresses is also used elsewhere. */
  readonly job: Job;
  #owesReport = false;
  #hasCompared = false;
  /** Start time, in monotonic ms. */
  readonly #started: number;

  constructor(init: AddressKeeperInit) {
    this.#init = init;
    this.job = init.jobs.add("addresses");
    this.#started = init.clock.monotonic();
  }

  /**
   * Waits until spare addresses are safe to use: if the store was restored from a snapshot, they may now
   * belong to another node. Times out quickly, so containers still start without a manager.
   */
  async untilCompared(): Promise<void> {
    const { clock } = this.#init;
    const withinMs = this.#started + firstComparisonWithinMs - clock.monotonic();
    if (withinMs > 0) await waitUntil(clock, { withinMs, everyMs: checkEveryMs }, () => this.#hasCompared);
  }

  /** Starts the periodic address comparison. */
  run(): void {
    void this.job.repeat({ pauseMs: compareEveryMs, longestPauseMs: compareEveryMs }, () => this.#keep());
  }

  /** Schedules an address report on each new record stream, as the manager may be waiting for it. */
  onRecords({ isComplete }: { readonly isComplete: boolean }): void {
    this.#owesReport ||= isComplete;
    if (isComplete) this.job.wake();
  }

  async #keep(): Promise<void> {
    const { records, managers, isFollowing, tellFacts } = this.#init;
    if (!isFollowing()) return;
    const owesReport = this.#owesReport;
    const duplicates: string[] = [];
    for (const network of records.networks) duplicates.push(...(await this.#claim(network)));
    this.#hasCompared = true;
    if (owesReport) {
      this.#owesReport = false;
      await tellFacts().catch(() => {}); // the node info job retries and reports failures
      await managers.call(managerRoutes.addressesTold).catch(() => {}); // the manager stops waiting soon anyway
    }
    if (duplicates.length > 0)
      throw new WeftError(
        "ADDRESS_IN_USE",
        `${duplicates.join("; ")}: remove one of the two, or disconnect it and connect it again`,
      );
  }

  /** Reclaims any local addresses missing from the records. Returns a message per conflict. */
  async #claim({ id, name, subnets }: ClusterNetwork): Promise<readonly string[]> {
    const { records, ipam } = this.#init;
    const duplicates: string[] = [];
    for (const pool of subnets.map(({ subnet }) => poolIdOf(id, subnet))) {
      const holderOf = records.addresses.holderOf.bind(records.addresses, id);
      if (ipam.addressesIn(pool).every((address) => holderOf(address) === records.member?.node)) continue;
      for (const address of await ipam.claim(pool)) {
        const other = this.#placeOf(holderOf(address));
        duplicates.push(
          `address ${address} of network ${name} is in use on node ${records.own?.hostname} and ${other}`,
        );
      }
    }
    return duplicates;
  }

  /** Describes a holder. Other than nodes, holders are shown by ID; only managers know the name. */
  #placeOf(holder: Id | undefined): string {
    if (holder === undefined) return "elsewhere";
    const hostname = this.#init.records.node(holder)?.hostname;
    const id = shortId(holder);
    return hostname === undefined ? `by ${id} (see weft inspect ${id} on a manager)` : `on node ${hostname}`;
  }
}
