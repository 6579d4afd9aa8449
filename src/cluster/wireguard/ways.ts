import { directWay, type Way } from "../../drivers/index.ts";

/** The message sent to a peer once per second on each probed path. */
export interface Probe {
  /** Whether the sender is receiving the peer's probes on this path. */
  readonly hears: boolean;
  /** Whether this is the sender's active path. */
  readonly uses: boolean;
}

/** A path is considered down after this long without a probe. */
const lostAfterMs = 5000;
/** How long a path must be up before it is selected. After a stall, any path may reply first. */
const steadyAfterMs = 2000;
/** Minimum interval between peer-initiated path switches, since each one is costly. */
const followEveryMs = 500;

interface Sign extends Probe {
  /** When the last probe arrived, and when `hears` last changed. */
  readonly time: number;
  readonly since: number;
}

/**
 * Selects the direct or relayed path to one peer. Traffic only flows if both ends use the same path, so the
 * node with the lower number decides and announces it in its probes. Times are in monotonic ms.
 */
export class Ways {
  /** Whether this node selects the path. */
  readonly #leads: boolean;
  /** Whether the kernel is receiving packets directly from the peer. */
  readonly #isHeard: (now: number) => boolean;
  readonly #signs = new Map<Way, Sign>();
  #chosen: Way;
  #followedAt = Number.NEGATIVE_INFINITY;

  constructor(leads: boolean, chosen: Way, isHeard: (now: number) => boolean) {
    this.#leads = leads;
    this.#isHeard = isHeard;
    this.#chosen = chosen;
  }

  /** The active path. Kept if all probes stop, since kernels keep forwarding without the daemon. */
  get chosen(): Way {
    return this.#chosen;
  }

  /** Whether probes pass in both directions. */
  isUp(way: Way, now: number): boolean {
    return this.#signOn(way, now)?.hears === true;
  }

  /** Returns the paths to probe now. `relays` are the eligible relays. */
  toProbe(relays: readonly Way[], now: number): readonly Way[] {
    return this.#chosen === directWay && this.isUp(directWay, now) ? [directWay] : [directWay, ...relays];
  }

  /** Returns the probe to send on a path. */
  probeFor(way: Way, now: number): Probe {
    return { hears: this.#signOn(way, now) !== undefined, uses: way === this.#chosen };
  }

  /** Handles a peer's probe. Returns true if the path was silent and needs an immediate reply. */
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

  /** Moves off a removed relay and, on the deciding node, selects the best path. */
  choose(relays: readonly Way[], now: number): void {
    if (!relays.includes(this.#chosen)) this.#chosen = directWay;
    if (!this.#leads || this.#holdsDirectWay(now)) return;
    const isSteady = (way: Way) =>
      this.isUp(way, now) && now - (this.#signs.get(way)?.since ?? now) >= steadyAfterMs;
    if (isSteady(directWay)) this.#chosen = directWay;
    else if (!this.isUp(this.#chosen, now)) this.#chosen = relays.find(isSteady) ?? this.#chosen;
  }

  /**
   * Whether to stay on the direct path. A relay could forge probes to attract traffic, so we only leave it
   * based on direct probes or kernel-level silence. Allows for a restarted daemon that has not received
   * probes yet.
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

/** Encodes a probe as a one-byte datagram. */
export function writeProbe({ hears, uses }: Probe): Uint8Array {
  return Uint8Array.of(Number(hears) | (Number(uses) << 1));
}

/** Decodes a probe, ignoring any extra bits and bytes from newer versions. */
export function readProbe([flags = 0]: Uint8Array): Probe {
  return { hears: (flags & 1) !== 0, uses: (flags & 2) !== 0 };
}
