import type { Timers } from "../environment.ts";

/** Callbacks of a ping that waits for its answer. */
export interface PingCallbacks {
  readonly ack: () => void;
  readonly nack?: () => void;
  /** Called when no ack arrived in time. */
  readonly expired?: () => void;
  /** Called while no ack has arrived yet, to send the ping again. */
  readonly resend?: () => void;
}

/** How often an unanswered ping is sent, the first time included. */
const maxSends = 3;

/** Limit of pings that wait for an answer. At the limit, requests for indirect pings are dropped. */
const maxPending = 4096;

/** The pings that wait for an answer, by sequence number. */
export class PendingPings {
  readonly #timers: Timers;
  readonly #pending = new Map<number, PingCallbacks & { readonly cancel: () => void }>();
  #lastSeqNo = 0;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  get isFull(): boolean {
    return this.#pending.size >= maxPending;
  }

  /** Returns the sequence number for the next ping: an unsigned 32-bit integer, never 0. */
  nextSeqNo(): number {
    this.#lastSeqNo = this.#lastSeqNo === 0xffffffff ? 1 : this.#lastSeqNo + 1;
    return this.#lastSeqNo;
  }

  /**
   * Waits `timeout` ms for the answer to the ping `seqNo`. Until then `resend` runs after one third and after two thirds
   * of `resendTime` ms. On a lossy network these repeated pings keep most live members from being suspected.
   */
  add(seqNo: number, timeout: number, callbacks: PingCallbacks, resendTime = timeout): void {
    const cancelTimeout = this.#timers.after(timeout, () => {
      this.#pending.delete(seqNo);
      callbacks.expired?.();
    });
    let cancelResend = () => {};
    const scheduleResend = (sends: number) => {
      if (callbacks.resend === undefined || sends === maxSends) return;
      cancelResend = this.#timers.after(resendTime / maxSends, () => {
        callbacks.resend?.();
        scheduleResend(sends + 1);
      });
    };
    scheduleResend(1);
    const cancel = () => {
      cancelTimeout();
      cancelResend();
    };
    this.#pending.set(seqNo, { ...callbacks, cancel });
  }

  /** Handles an ack. An unknown sequence number is ignored: the ack is late or forged. */
  handleAck(seqNo: number): void {
    const ping = this.#pending.get(seqNo);
    if (ping === undefined) return;
    this.#pending.delete(seqNo);
    ping.cancel();
    ping.ack();
  }

  handleNack(seqNo: number): void {
    this.#pending.get(seqNo)?.nack?.();
  }
}
