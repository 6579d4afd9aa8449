import { type Clock, type Id, type Job, type Jobs, shortId, WeftError, waitUntil } from "../../core/index.ts";
import type { NodeRecords } from "../records/node-records.ts";
import type { ClusterNetwork } from "../records/records.ts";
import type { ManagerCaller } from "../rpc/manager-route.ts";
import { managerRoutes } from "../rpc/routes.ts";
import { type NodeIpam, poolIdOf } from "./node-ipam.ts";

export interface AddressControllerInit {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly ipam: NodeIpam;
  readonly jobs: Jobs;
  readonly clock: Clock;
  /** Whether the node's records are in sync with a manager. */
  readonly follower: { readonly isFollowing: boolean };
  /** Sends node info, including the subnets this host uses, to the managers. */
  readonly nodeInfo: { reconcileNow(): Promise<void> };
}

/** How often a node compares its addresses with the managers' records. */
const compareIntervalMs = 5000;
/** Timeout and poll interval for the startup address check that new endpoints wait for. */
const startupTimeoutMs = 2000;
const pollIntervalMs = 20;

/**
 * Reconciles this node's addresses with the managers' records. They can diverge when either side's store is
 * restored from a backup or snapshot.
 */
export class AddressController {
  readonly #init: AddressControllerInit;
  /** The address sync job. It fails with ADDRESS_IN_USE while a local address is also used elsewhere. */
  readonly job: Job;
  #isReportDue = false;
  #hasCompared = false;
  /** Start time, in monotonic ms. */
  readonly #started: number;

  constructor(init: AddressControllerInit) {
    this.#init = init;
    this.job = init.jobs.add("addresses");
    this.#started = init.clock.monotonic();
  }

  /**
   * Waits until spare addresses are safe to use. If the store was restored from a snapshot, they may now
   * belong to another node. The timeout is short, so that containers can start even when no manager is
   * reachable.
   */
  async untilCompared(): Promise<void> {
    const { clock } = this.#init;
    const timeoutMs = this.#started + startupTimeoutMs - clock.monotonic();
    if (timeoutMs > 0)
      await waitUntil(clock, { timeoutMs, intervalMs: pollIntervalMs }, () => this.#hasCompared);
  }

  /** Starts the periodic address comparison. */
  run(): void {
    void this.job.repeat({ delayMs: compareIntervalMs, maxDelayMs: compareIntervalMs }, () =>
      this.#reconcile(),
    );
  }

  /** Reports this node's addresses after reconnecting, because a restarted manager waits for the report. */
  onRecords({ isComplete }: { readonly isComplete: boolean }): void {
    this.#isReportDue ||= isComplete;
    if (isComplete) this.job.wake();
  }

  async #reconcile(): Promise<void> {
    const { records, managers, follower, nodeInfo } = this.#init;
    if (!follower.isFollowing) return;
    const isReportDue = this.#isReportDue;
    const duplicates: string[] = [];
    for (const network of records.networks) duplicates.push(...(await this.#claim(network)));
    this.#hasCompared = true;
    if (isReportDue) {
      this.#isReportDue = false;
      await nodeInfo.reconcileNow().catch(() => {}); // the node info job retries and reports failures
      await managers.call(managerRoutes.addressesReported).catch(() => {}); // the manager stops waiting soon anyway
    }
    if (duplicates.length > 0)
      throw new WeftError(
        "ADDRESS_IN_USE",
        `${duplicates.join("; ")}. Remove one of the two, or disconnect and reconnect it`,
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
        const other = this.#describe(holderOf(address));
        duplicates.push(
          `address ${address} in network ${name} is in use both on node ${records.own?.hostname} and ${other}`,
        );
      }
    }
    return duplicates;
  }

  /** Describes an address's owner for an error message: by hostname for a node, and by ID otherwise. */
  #describe(holder: Id | undefined): string {
    if (holder === undefined) return "elsewhere";
    const hostname = this.#init.records.node(holder)?.hostname;
    const id = shortId(holder);
    return hostname === undefined ? `by ${id} (see weft inspect ${id} on a manager)` : `on node ${hostname}`;
  }
}
