import {
  type Clock,
  deepEqual,
  type Id,
  isWeftError,
  type Job,
  type Jobs,
  newId,
  type Random,
  within,
} from "../../core/index.ts";
import { defaultTimes, heartbeatsPerTimeout } from "../manager/node-status.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { ManagerCaller } from "../manager-route.ts";
import { type EntryText, type Goodbye, goodbyeBytes, type Heartbeat, mostEndpoints } from "../protocol.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link Heartbeats} uses. */
export interface HeartbeatsInit {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly jobs: Jobs;
  /** The job that follows the managers' records. */
  readonly stream: Job;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns what the node has to say now. */
  readonly words: () => Omit<Heartbeat, "Run">;
}

/** How long a daemon that ends waits for a manager, in ms. */
const goodbyeMs = 2500;
/** The longest pause after a heartbeat that no manager has got, in ms. */
const retryMs = 1000;

/** Tells a manager again and again that this node is alive, and at last that its daemon ends. */
export class Heartbeats {
  readonly #init: HeartbeatsInit;
  readonly job: Job;
  readonly #run: Id;
  #sent: Omit<Heartbeat, "Run"> | undefined;
  /** The time between two heartbeats with which the last pause began, in ms. */
  #pausedFor = 0;

  constructor(init: HeartbeatsInit) {
    this.#init = init;
    this.job = init.jobs.add("heartbeats", { cause: init.stream });
    this.#run = newId(init.random);
  }

  /** Sends heartbeats until the jobs end. They never back off: a node that waits longer would lose its tasks. */
  run(): void {
    void this.job.repeat({ pauseMs: Number.POSITIVE_INFINITY }, () => this.#beat());
  }

  /** Sends the next heartbeat at once if it has news, or if the cluster's timeout has changed. */
  hurry(): void {
    if (this.#pausedFor !== this.#everyMs || !deepEqual(this.#sent, this.#init.words())) this.job.wake();
  }

  /** Says that this node's daemon ends. Returns false if no manager has confirmed it in time. Throws a manager's errors. */
  async goodbye(Reason: Goodbye["Reason"], entries: readonly EntryText[]): Promise<boolean> {
    const { managers, clock } = this.#init;
    let bytes = 0;
    const Endpoints = entries.slice(0, mostEndpoints).filter((entry) => {
      bytes += Buffer.byteLength(JSON.stringify(entry));
      return bytes <= goodbyeBytes;
    });
    const said = managers.call(managerRoutes.goodbye, { Run: this.#run, Reason, Endpoints }).then(() => true);
    return (await within(clock, goodbyeMs, said)) ?? false;
  }

  get #everyMs(): number {
    return (this.#init.records.fabric?.times ?? defaultTimes).heartbeatTimeout / heartbeatsPerTimeout;
  }

  async #send(heartbeat: Heartbeat): Promise<void> {
    const { managers } = this.#init;
    try {
      await managers.call(managerRoutes.heartbeat, heartbeat);
    } catch (error) {
      if (!isWeftError(error, "DAEMON_REPLACED")) throw error;
      await managers.call(managerRoutes.heartbeat, { ...heartbeat, StillRuns: true }); // the newer daemon is a clone's
    }
  }

  async #beat(): Promise<void> {
    const { clock, stream } = this.#init;
    const began = clock.monotonic();
    let isHeard = false;
    try {
      this.#sent = this.#init.words();
      await this.#send({ Run: this.#run, ...this.#sent });
      isHeard = true;
      // A manager is back, so the stream need not wait for the end of its back-off.
      if (this.job.failure !== undefined && stream.failure !== undefined) stream.wake();
    } finally {
      this.#pausedFor = this.#everyMs;
      const pauseMs = isHeard ? this.#pausedFor : Math.min(this.#pausedFor, retryMs);
      this.job.runAgainIn(began + pauseMs - clock.monotonic());
    }
  }
}
