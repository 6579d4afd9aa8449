import type { Timers } from "../environment.ts";
import type { GossipProfile } from "./profile.ts";

/** How long a member stays suspect before it is declared dead, in ms. */
export interface SuspicionTimes {
  /** Number of other nodes that must confirm the suspicion to shorten the time to `least`. */
  readonly confirmations: number;
  readonly least: number;
  /** The time without any confirmation. */
  readonly most: number;
}

/**
 * Returns the times for a cluster of `nodes` known nodes, dead ones included (memberlist: state.go, suspectNode).
 */
export function suspicionTimes(profile: GossipProfile, nodes: number): SuspicionTimes {
  const { suspicionMult, suspicionMaxTimeoutMult, probeInterval } = profile;
  const least = suspicionMult * Math.max(1, Math.log10(Math.max(1, nodes))) * probeInterval;
  // A small cluster has too few other nodes for confirmations. The shortest time applies at once.
  const expected = suspicionMult - 2;
  return { confirmations: nodes - 2 < expected ? 0 : expected, least, most: suspicionMaxTimeoutMult * least };
}

/**
 * Returns how long a suspicion lasts in total, in ms, after `confirmed` other nodes confirmed it (memberlist:
 * suspicion.go, remainingSuspicionTime).
 */
export function suspicionTimeout({ confirmations, least, most }: SuspicionTimes, confirmed: number): number {
  if (confirmations < 1) return least;
  const share = Math.log(confirmed + 1) / Math.log(confirmations + 1);
  return Math.max(least, Math.floor(most - share * (most - least)));
}

/** Options of a {@link Suspicion}. */
export interface SuspicionInit {
  readonly timers: Timers;
  readonly times: SuspicionTimes;
  /** Node that reported first. It cannot confirm its own report. */
  readonly from: string;
  /** Called once when the time is over. `confirmed` is the number of confirmations. */
  readonly expired: (confirmed: number) => void;
}

/** Countdown until a suspect is declared dead. Each other node that suspects it too shortens the time. */
export class Suspicion {
  readonly #init: SuspicionInit;
  readonly #reporters = new Set<string>();
  readonly #startedAt: number;
  #confirmed = 0;
  #cancel: () => void;

  constructor(init: SuspicionInit) {
    this.#init = init;
    this.#startedAt = init.timers.monotonic();
    this.#reporters.add(init.from);
    this.#cancel = this.#expireIn(suspicionTimeout(init.times, 0));
  }

  /** Records that `from` suspects the member too. Returns whether that is new. Only new confirmations are passed on. */
  confirm(from: string): boolean {
    const { times, timers } = this.#init;
    if (this.#confirmed >= times.confirmations || this.#reporters.has(from)) return false;
    this.#reporters.add(from);
    this.#confirmed++;
    this.#cancel();
    const elapsed = timers.monotonic() - this.#startedAt;
    this.#cancel = this.#expireIn(Math.max(0, suspicionTimeout(times, this.#confirmed) - elapsed));
    return true;
  }

  /** Stops the countdown, because the member refuted the suspicion or is already dead. */
  cancel(): void {
    this.#cancel();
  }

  #expireIn(delay: number): () => void {
    return this.#init.timers.after(delay, () => this.#init.expired(this.#confirmed));
  }
}
