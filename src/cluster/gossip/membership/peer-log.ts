import type { GossipLog, Timers } from "../environment.ts";
import type { GossipCounters, Refusal } from "./counters.ts";

/** Minimum time between two log entries about the same peer, in ms. */
const minInterval = 1000;
/** Limit of peers that are logged within that time. A flood of packets may come from any number of forged addresses. */
const maxPeers = 10;

/** Logs at most one warning per second about each peer, so that a faulty peer cannot fill the disk. */
export class PeerLog {
  readonly #log: GossipLog;
  readonly #timers: Timers;
  readonly #counters: GossipCounters;
  /** Time of the last warning, by peer. */
  readonly #lastWarning = new Map<string, number>();

  constructor(log: GossipLog, timers: Timers, counters: GossipCounters) {
    this.#log = log;
    this.#timers = timers;
    this.#counters = counters;
  }

  warn(message: string, peer: string, details: Readonly<Record<string, string | number>> = {}): void {
    const now = this.#timers.monotonic();
    const last = this.#lastWarning.get(peer);
    if (last !== undefined && now - last < minInterval) return;
    if (this.#lastWarning.size >= maxPeers) this.#forgetOld(now);
    if (this.#lastWarning.size >= maxPeers) return;
    this.#lastWarning.set(peer, now);
    this.#log.warn(message, { peer, ...details });
  }

  /** Counts and logs data of a peer that is dropped. `what` names the data, `why` the reason. */
  refuse(what: string, peer: string, why: Refusal, detail: string): void {
    this.#counters.refused[why]++;
    this.warn(`dropped ${what}`, peer, { why, detail });
  }

  #forgetOld(now: number): void {
    for (const [peer, at] of this.#lastWarning) if (now - at >= minInterval) this.#lastWarning.delete(peer);
  }
}
