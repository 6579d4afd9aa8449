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
import {
  type EntryText,
  type Heartbeat,
  maxEndpoints,
  type ShutdownNotice,
  shutdownNoticeBytes,
} from "../protocol.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { heartbeatsPerTimeout } from "../records/node-status.ts";
import type { ManagerCaller } from "../rpc/manager-route.ts";
import { managerRoutes } from "../rpc/routes.ts";

export interface HeartbeatsInit {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly jobs: Jobs;
  /** The job that streams records from a manager. */
  readonly stream: Job;
  readonly clock: Clock;
  readonly random: Random;
  /** Called when a manager asks for {@link Heartbeats.certificateToRenew} to be renewed. */
  readonly onRenewalDue: () => void;
  readonly payload: () => Omit<Heartbeat, "Run">;
}

/** How long a stopping daemon waits for a manager to acknowledge its shutdown notice. */
const noticeTimeoutMs = 10_000;
/** Maximum delay before retrying a failed heartbeat. */
const retryMs = 1000;

/** Sends periodic heartbeats to a manager, and a shutdown notice when the daemon stops. */
export class Heartbeats {
  readonly #init: HeartbeatsInit;
  /** Reports the outcome of the last completed heartbeat. */
  readonly job: Job;
  /** The certificate (PEM) that a manager last reported as expired or due for renewal. */
  certificateToRenew: string | undefined;
  readonly #timer: Job;
  readonly #run: Id;
  #sent: Omit<Heartbeat, "Run"> | undefined;
  /** The interval used to schedule the next heartbeat, in ms. */
  #scheduledMs = 0;

  constructor(init: HeartbeatsInit) {
    this.#init = init;
    this.job = init.jobs.add("heartbeats", { cause: init.stream });
    this.#timer = init.jobs.add("heartbeat timer");
    this.#run = newId(init.random);
  }

  /** Starts sending heartbeats. There is no backoff, because a late node would lose its tasks. */
  run(): void {
    void this.#timer.whenWoken({ delayMs: retryMs }, () => this.#beat());
  }

  /** Sends a heartbeat immediately if the payload or the heartbeat timeout has changed. */
  sendIfChanged(): void {
    if (this.#scheduledMs !== this.#intervalMs || !deepEqual(this.#sent, this.#init.payload()))
      this.sendNow();
  }

  sendNow(): void {
    this.#timer.wake();
  }

  /** Sends a shutdown notice. Returns false if not acknowledged in time. Throws manager errors. */
  async shutdownNotice(Reason: ShutdownNotice["Reason"], entries: readonly EntryText[]): Promise<boolean> {
    const { managers, clock } = this.#init;
    let bytes = 0;
    const Endpoints = entries.slice(0, maxEndpoints).filter((entry) => {
      bytes += Buffer.byteLength(JSON.stringify(entry));
      return bytes <= shutdownNoticeBytes;
    });
    const acked = managers
      .call(managerRoutes.shutdownNotice, { Run: this.#run, Reason, Endpoints })
      .then(() => true);
    return (await within(clock, noticeTimeoutMs, acked)) ?? false;
  }

  get #intervalMs(): number {
    return this.#init.records.heartbeatTimeout / heartbeatsPerTimeout;
  }

  async #send(): Promise<void> {
    const { managers, records, stream, payload, onRenewalDue } = this.#init;
    const { certificate } = records.joined.credentials;
    const requestRenewal = () => {
      if (this.certificateToRenew === certificate) return;
      this.certificateToRenew = certificate;
      onRenewalDue();
    };
    this.#sent = payload();
    const heartbeat = { Run: this.#run, ...this.#sent };
    try {
      if ((await managers.call(managerRoutes.heartbeat, heartbeat)).Renew) requestRenewal();
    } catch (error) {
      if (isWeftError(error, "CERTIFICATE_EXPIRED")) requestRenewal();
      if (!isWeftError(error, "DAEMON_REPLACED")) throw error;
      await managers.call(managerRoutes.heartbeat, { ...heartbeat, StillRuns: true }); // the newer daemon is a clone
    }
    // A manager is reachable again, so cut the record stream's backoff short.
    if (this.job.failure !== undefined && stream.failure !== undefined) stream.wake();
  }

  /** Sends one heartbeat. A slow acknowledgment is not a failure, and delays the next one only briefly. */
  async #beat(): Promise<void> {
    const { clock } = this.#init;
    const started = clock.monotonic();
    const isAcked = await within(
      clock,
      2 * this.#intervalMs,
      this.job.attempt(() => this.#send()),
    );
    this.#scheduledMs = this.#intervalMs;
    const pauseMs = isAcked ? this.#scheduledMs : Math.min(this.#scheduledMs, retryMs);
    this.#timer.runAgainIn(started + pauseMs - clock.monotonic());
  }
}
