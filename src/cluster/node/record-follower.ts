import type { Controller } from "../../cnm/index.ts";
import { type Clock, isWeftError, type Job, type Jobs, type WeftError, waitUntil } from "../../core/index.ts";
import { defaultTimes } from "../manager/node-status.ts";
import { mtuBetween } from "../manager/records.ts";
import type { RecordChanges } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { NodeRecords } from "./node-records.ts";

/** Summary of one message from the record stream. */
export interface RecordNews {
  /** True for a stream's first message, which is a full snapshot. */
  readonly isComplete: boolean;
  /** Whether the host may need to reconcile; see {@link NodeRecords.take}. */
  readonly needsUpdate: boolean;
}

export interface RecordFollowerInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly controller: Pick<Controller, "repair">;
  readonly clock: Clock;
  readonly jobs: Jobs;
  /** Called after each message, and awaited before the next is read. */
  readonly onRecords: (news: RecordNews) => Promise<void>;
  /** Called when a manager reports that this node was removed or is a clone. */
  readonly onRemoved: (error: WeftError) => void;
}

/** Delay before reconnecting to a manager. */
const reconnectMs = 1000;
/** How often to check whether the cluster MTU has changed. */
const mtuCheckMs = 250;
/** Cooldown after an MTU change, as a multiple of the time the change took. */
const restPerMtuChange = 20;

/** Consumes a manager's record stream, and repairs the host when its VTEP or the MTU changes. */
export class RecordFollower {
  readonly #init: RecordFollowerInit;
  /** Fails while the record stream is down. */
  readonly job: Job;
  /** When the stream went down, in monotonic ms. Undefined while it is up. */
  #unfollowedSince: number | undefined;
  /** When managers first rejected this host as a clone, in monotonic ms. */
  #clonedSince: number | undefined;
  /** Set by any MTU change since the last repair. A new endpoint may have used even a reverted one. */
  #hasMtuChanged = false;

  constructor(init: RecordFollowerInit) {
    this.#init = init;
    this.job = init.jobs.add("manager");
  }

  /** How long the record stream has been down, or 0 if it is up. */
  get unfollowedMs(): number {
    const now = this.#init.clock.monotonic();
    return now - (this.#unfollowedSince ?? now);
  }

  /** Whether the node's records are in sync with a manager. */
  get isFollowing(): boolean {
    return this.#unfollowedSince === undefined && this.job.failure === undefined;
  }

  /** Skips the reconnect backoff and waits up to `withinMs` for the records to sync. */
  async followNow(withinMs: number): Promise<void> {
    this.job.wake();
    await waitUntil(this.#init.clock, { withinMs, everyMs: 100 }, () => this.isFollowing);
  }

  /** Starts the record stream and MTU jobs. */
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

  /** A node that crashes and returns at a new address looks like a clone until it times out. */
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

  /** Applies a new MTU. Throttled, because any node can trigger it and it touches every sandbox. */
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
