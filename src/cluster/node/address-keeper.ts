import { type Clock, type Id, type Job, type Jobs, shortId, WeftError, waitUntil } from "../../core/index.ts";
import type { ClusterNetwork } from "../manager/records.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { ManagerCaller } from "../manager-route.ts";
import { type NodeIpam, poolIdOf } from "./node-ipam.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link AddressKeeper} uses. */
export interface AddressKeeperInit {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly ipam: NodeIpam;
  readonly jobs: Jobs;
  readonly clock: Clock;
  /** Whether the node's records are those that a manager has now. */
  readonly isFollowing: () => boolean;
  /** Tells the managers which subnets this host uses. */
  readonly tellFacts: () => Promise<void>;
}

/** How often a node compares its addresses with the managers' records, in ms. */
const compareEveryMs = 5000;
/** How long after the daemon's start a new endpoint waits for the first comparison, and how often it looks, in ms. */
const firstComparisonWithinMs = 2000;
const checkEveryMs = 20;

/**
 * Keeps the managers' records of this node's addresses true. They differ from the node's own after a backup or a snapshot has replaced
 * the store of either.
 */
export class AddressKeeper {
  readonly #init: AddressKeeperInit;
  /** Fails with ADDRESS_IN_USE while this node and another holder use the same address. */
  readonly job: Job;
  #owesReport = false;
  #hasCompared = false;
  /** In ms of the monotonic clock. */
  readonly #started: number;

  constructor(init: AddressKeeperInit) {
    this.#init = init;
    this.job = init.jobs.add("addresses");
    this.#started = init.clock.monotonic();
  }

  /**
   * Resolves when the node may use its spare addresses. Its store may be a snapshot, and another node may have got them since. The wait
   * is short, because containers have to start without a manager too.
   */
  async untilCompared(): Promise<void> {
    const { clock } = this.#init;
    const withinMs = this.#started + firstComparisonWithinMs - clock.monotonic();
    if (withinMs > 0) await waitUntil(clock, { withinMs, everyMs: checkEveryMs }, () => this.#hasCompared);
  }

  /** Compares the addresses until the jobs end. */
  run(): void {
    void this.job.repeat({ pauseMs: compareEveryMs, longestPauseMs: compareEveryMs }, () => this.#keep());
  }

  /** Takes note of a manager's message. The first one of a stream may be from a manager that waits for this node's report. */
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
      await tellFacts().catch(() => {}); // the job for the facts tries again, and reports its failure
      await managers.call(managerRoutes.addressesTold).catch(() => {}); // the manager waits only some seconds
    }
    if (duplicates.length > 0)
      throw new WeftError(
        "ADDRESS_IN_USE",
        `${duplicates.join("; ")}: remove one of the two, or disconnect it and connect it again`,
      );
  }

  /** Claims this node's addresses in a network, if the records lack one. Returns a sentence for each that another holder keeps. */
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

  /** A holder that is no node belongs to a feature, and only managers know its name. */
  #placeOf(holder: Id | undefined): string {
    if (holder === undefined) return "elsewhere";
    const hostname = this.#init.records.node(holder)?.hostname;
    const id = shortId(holder);
    return hostname === undefined ? `by ${id} (see weft inspect ${id} on a manager)` : `on node ${hostname}`;
  }
}
