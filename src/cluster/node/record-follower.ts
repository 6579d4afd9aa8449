import type { Controller } from "../../cnm/index.ts";
import { type Clock, isWeftError, type Job, type Jobs, type WeftError, waitUntil } from "../../core/index.ts";
import { defaultTimes } from "../manager/node-status.ts";
import { mtuBetween } from "../manager/records.ts";
import type { RecordChanges } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { NodeRecords } from "./node-records.ts";

/** What one message of a manager has brought. */
export interface RecordNews {
  /** Set for the first message of a stream, which has all records. */
  readonly isComplete: boolean;
  /** Whether the host may have to follow; see NodeRecords.take(). */
  readonly needsUpdate: boolean;
}

/** The parts of a node that {@link RecordFollower} uses. */
export interface RecordFollowerInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly controller: Pick<Controller, "repair">;
  readonly clock: Clock;
  readonly jobs: Jobs;
  /** Called after each message of a manager, and awaited before the next one. */
  readonly onRecords: (news: RecordNews) => Promise<void>;
  /** Called when a manager says that this node was removed, or that this host is its clone. */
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
  /** Since when the managers call this host a clone, in the same time. */
  #clonedSince: number | undefined;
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

  /** Whether the node's records are those that a manager has now. */
  get isFollowing(): boolean {
    return this.#unfollowedSince === undefined && this.job.failure === undefined;
  }

  /** Ends a pause between two attempts, and resolves when the records have come or after `withinMs`. */
  async followNow(withinMs: number): Promise<void> {
    this.job.wake();
    await waitUntil(this.#init.clock, { withinMs, everyMs: 100 }, () => this.isFollowing);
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
      if (!isWeftError(error, "NODE_CLONED")) this.#clonedSince = undefined;
      if (isWeftError(error) && this.#isFinal(error)) onRemoved(error);
      throw error;
    }
    if (managers.hasTurned) this.job.runAgainIn(0);
  }

  /** A node that has crashed and returns at another address looks like a clone, but only until its last heartbeat is too old. */
  #isFinal({ code }: WeftError): boolean {
    if (code !== "NODE_CLONED") return code === "NODE_REMOVED";
    const { clock, records } = this.#init;
    this.#clonedSince ??= clock.monotonic();
    return (
      clock.monotonic() - this.#clonedSince > 1.5 * (records.fabric?.times ?? defaultTimes).heartbeatTimeout
    );
  }

  async #take(changes: RecordChanges): Promise<void> {
    const { records, controller, onRecords } = this.#init;
    const [vtep, mtu] = [records.own?.vtep, mtuBetween(records.nodes)];
    const needsUpdate = await records.take(changes);
    this.#unfollowedSince = this.#clonedSince = undefined;
    this.job.succeed();
    if (vtep !== undefined && mtu !== mtuBetween(records.nodes)) this.#hasMtuChanged = true;
    await onRecords({ isComplete: changes.Complete, needsUpdate });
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
