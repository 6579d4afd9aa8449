import { directWay, type Way } from "../../drivers/index.ts";

/** What a node tells another one on each way that it probes, once a second. */
export interface Probe {
  /** Whether the sender hears the receiver on this way. */
  readonly hears: boolean;
  /** Whether the sender uses this way for its traffic. */
  readonly uses: boolean;
}

/** A way is lost after so many ms without a probe. */
const lostAfterMs = 5000;
/** Traffic moves only to a way that has worked for so many ms. After a pause of a daemon, any way may be the first to answer. */
const steadyAfterMs = 2000;
/** A node follows another one's choice at most once in so many ms. Each change costs it work. */
const followEveryMs = 500;

interface Sign extends Probe {
  /** When the last probe came, and since when the probes have said the same about `hears`. */
  readonly time: number;
  readonly since: number;
}

/**
 * Finds the way between this node and one other node. Both have to use the same way, or no packet passes. So the node with the lower
 * number chooses the way, and its probes tell the peer. All times are in ms of the monotonic clock.
 */
export class Ways {
  /** Whether this node chooses. */
  readonly #leads: boolean;
  /** Whether this host's kernel hears the other one directly. */
  readonly #isHeard: (now: number) => boolean;
  readonly #signs = new Map<Way, Sign>();
  #chosen: Way;
  #followedAt = Number.NEGATIVE_INFINITY;

  constructor(leads: boolean, chosen: Way, isHeard: (now: number) => boolean) {
    this.#leads = leads;
    this.#isHeard = isHeard;
    this.#chosen = chosen;
  }

  /** The way that the traffic takes. It stays while no way answers, because the kernels carry packets without their daemons. */
  get chosen(): Way {
    return this.#chosen;
  }

  /** Whether probes pass in both directions. */
  isUp(way: Way, now: number): boolean {
    return this.#signOn(way, now)?.hears === true;
  }

  /** Returns the ways to probe now. `relays` are those that may carry the traffic. */
  toProbe(relays: readonly Way[], now: number): readonly Way[] {
    return this.#chosen === directWay && this.isUp(directWay, now) ? [directWay] : [directWay, ...relays];
  }

  /** Returns the probe to send on a way. */
  probeFor(way: Way, now: number): Probe {
    return { hears: this.#signOn(way, now) !== undefined, uses: way === this.#chosen };
  }

  /** Takes a probe of the other node. Returns whether it has ended a silence, and so deserves an answer at once. */
  hear(way: Way, probe: Probe, now: number): boolean {
    const former = this.#signOn(way, now);
    this.#signs.set(way, { ...probe, time: now, since: former?.hears === probe.hears ? former.since : now });
    const isNews = !this.#leads && probe.uses && way !== this.#chosen;
    if (isNews && !this.#holdsDirectWay(now) && now - this.#followedAt >= followEveryMs) {
      this.#chosen = way;
      this.#followedAt = now;
    }
    return former === undefined;
  }

  /** Leaves a node that is no relay any more, and lets the leading node choose the best way. */
  choose(relays: readonly Way[], now: number): void {
    if (!relays.includes(this.#chosen)) this.#chosen = directWay;
    if (!this.#leads || this.#holdsDirectWay(now)) return;
    const isSteady = (way: Way) =>
      this.isUp(way, now) && now - (this.#signs.get(way)?.since ?? now) >= steadyAfterMs;
    if (isSteady(directWay)) this.#chosen = directWay;
    else if (!this.isUp(this.#chosen, now)) this.#chosen = relays.find(isSteady) ?? this.#chosen;
  }

  /**
   * A relay can forge the probes that it carries, and must not draw traffic away from a direct way. So only the other node's own probes, or
   * the silence of its kernel, end that way. A daemon that has just started hears nobody for a moment.
   */
  #holdsDirectWay(now: number): boolean {
    if (this.#chosen !== directWay) return false;
    const sign = this.#signOn(directWay, now);
    if (sign === undefined) return this.#isHeard(now);
    return this.#leads ? sign.hears || now - sign.since < steadyAfterMs : sign.uses;
  }

  #signOn(way: Way, now: number): Sign | undefined {
    const sign = this.#signs.get(way);
    return sign !== undefined && now - sign.time < lostAfterMs ? sign : undefined;
  }
}

/** Returns a probe as a datagram of one byte. */
export function writeProbe({ hears, uses }: Probe): Uint8Array {
  return Uint8Array.of(Number(hears) | (Number(uses) << 1));
}

/** Reads a datagram. A newer weft may send more bits and bytes. */
export function readProbe([flags = 0]: Uint8Array): Probe {
  return { hears: (flags & 1) !== 0, uses: (flags & 2) !== 0 };
}
