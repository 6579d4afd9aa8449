import type { Controller } from "../../cnm/index.ts";
import { type Clock, isWeftError, type Job, type Jobs, type WeftError } from "../../core/index.ts";
import { mtuBetween } from "../manager/records.ts";
import type { RecordChanges } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link RecordFollower} uses. */
export interface RecordFollowerInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly controller: Pick<Controller, "repair">;
  readonly clock: Clock;
  readonly jobs: Jobs;
  /** Called after each message of a manager, and awaited before the next one. */
  readonly onRecords: (news: { readonly isOnlyAddresses: boolean }) => Promise<void>;
  /** Called when a manager says that this node was removed. */
  readonly onRemoved: (error: WeftError) => void;
}

/** How long a node waits before it connects to a manager again, in ms. */
const reconnectMs = 1000;
/** How often a node looks for a new MTU between the nodes, in ms. */
const mtuCheckMs = 250;
/** After a change of the MTU, a node makes no other for so many times as long as the change took. */
const restPerMtuChange = 20;

/** Follows a manager's stream of records. Repairs the host when its address or the MTU between the nodes has changed. */
export class RecordFollower {
  readonly #init: RecordFollowerInit;
  /** Fails while no manager sends records. */
  readonly job: Job;
  /** Since when this node gets no records, in ms of the monotonic clock. Undefined while it does. */
  #unfollowedSince: number | undefined;
  /** Whether the MTU between the nodes has changed since the last repair. If it has changed back, a new endpoint may still have met it. */
  #hasMtuChanged = false;

  constructor(init: RecordFollowerInit) {
    this.#init = init;
    this.job = init.jobs.add("manager");
  }

  /** For how long this node has got no records, in ms. 0 while it does. */
  get unfollowedMs(): number {
    const now = this.#init.clock.monotonic();
    return now - (this.#unfollowedSince ?? now);
  }

  /** Follows the records until the jobs end. */
  run(): void {
    void this.#init.jobs.add("MTU of the networks").repeat({ pauseMs: mtuCheckMs }, () => this.#followMtu());
    void this.job.repeat({ pauseMs: reconnectMs }, () => this.#followStream());
  }

  async #followStream(): Promise<void> {
    const { managers, clock, jobs, onRemoved } = this.#init;
    this.#unfollowedSince ??= clock.monotonic();
    try {
      for await (const changes of managers.records(jobs.signal)) await this.#take(changes);
    } catch (error) {
      if (isWeftError(error, "NODE_REMOVED")) onRemoved(error);
      throw error;
    }
    if (managers.hasTurned) this.job.runAgainIn(0);
  }

  async #take(changes: RecordChanges): Promise<void> {
    const { records, controller, onRecords } = this.#init;
    const [vtep, mtu] = [records.own?.vtep, mtuBetween(records.nodes)];
    const isOnlyAddresses = !(await records.take(changes));
    this.#unfollowedSince = undefined;
    this.job.succeed();
    if (vtep !== undefined && mtu !== mtuBetween(records.nodes)) this.#hasMtuChanged = true;
    await onRecords({ isOnlyAddresses });
    if (vtep !== undefined && vtep !== records.own?.vtep) await controller.repair(); // the tunnels have a new address
  }

  /** Gives the networks a new MTU. Any node can cause this, and it touches all sandboxes, so it gets only a share of the time. */
  async #followMtu(): Promise<void> {
    const { clock, controller, jobs } = this.#init;
    if (!this.#hasMtuChanged) return;
    this.#hasMtuChanged = false;
    const began = clock.monotonic();
    try {
      await controller.repair();
    } catch (error) {
      this.#hasMtuChanged = true;
      throw error;
    } finally {
      await clock.sleep((clock.monotonic() - began) * restPerMtuChange, jobs.signal);
    }
  }
}
