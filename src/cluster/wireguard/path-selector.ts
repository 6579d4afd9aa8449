import { directPath, type PeerPath } from "../../network/drivers/index.ts";

/** The message sent to a peer once per second on each probed path. */
export interface PathProbe {
  /** Whether the sender is receiving the peer's probes on this path. */
  readonly receives: boolean;
  /** Whether this is the sender's active path. */
  readonly uses: boolean;
}

/** A path is considered down after this long without a probe. */
const lostAfterMs = 5000;
/**
 * How long a path must be up before it can be selected. Without this delay, the first path to recover would
 * always win.
 */
const steadyAfterMs = 2000;
/** Minimum interval between peer-initiated path switches, since each one is costly. */
const switchIntervalMs = 500;

interface PathState extends PathProbe {
  /** When the last probe arrived, and when `receives` last changed. */
  readonly time: number;
  readonly since: number;
}

/**
 * Selects the direct or relayed path to one peer. Traffic only flows if both ends use the same path, so the
 * node with the lower number decides and announces it in its probes. Times are in monotonic ms.
 */
export class PathSelector {
  /** Whether this node, rather than the peer, selects the path. */
  readonly #leads: boolean;
  /** Whether the kernel is receiving packets directly from the peer. */
  readonly #isActive: (now: number) => boolean;
  readonly #states = new Map<PeerPath, PathState>();
  #chosen: PeerPath;
  #followedAt = Number.NEGATIVE_INFINITY;

  constructor(leads: boolean, chosen: PeerPath, isActive: (now: number) => boolean) {
    this.#leads = leads;
    this.#isActive = isActive;
    this.#chosen = chosen;
  }

  /**
   * The active path. It stays the same if all probes stop, because the path may still work while the peer's
   * daemon is down.
   */
  get chosen(): PeerPath {
    return this.#chosen;
  }

  /** Whether probes pass in both directions. */
  isUp(path: PeerPath, now: number): boolean {
    return this.#stateOf(path, now)?.receives === true;
  }

  /** Returns the paths to probe now. `relays` are the eligible relays. */
  toProbe(relays: readonly PeerPath[], now: number): readonly PeerPath[] {
    return this.#chosen === directPath && this.isUp(directPath, now) ? [directPath] : [directPath, ...relays];
  }

  probeFor(path: PeerPath, now: number): PathProbe {
    return { receives: this.#stateOf(path, now) !== undefined, uses: path === this.#chosen };
  }

  /** Handles a peer's probe. Returns true if the path was silent and needs an immediate reply. */
  receive(path: PeerPath, probe: PathProbe, now: number): boolean {
    const previous = this.#stateOf(path, now);
    this.#states.set(path, {
      ...probe,
      time: now,
      since: previous?.receives === probe.receives ? previous.since : now,
    });
    const peerSwitched = !this.#leads && probe.uses && path !== this.#chosen;
    if (peerSwitched && !this.#staysDirect(now) && now - this.#followedAt >= switchIntervalMs) {
      this.#chosen = path;
      this.#followedAt = now;
    }
    return previous === undefined;
  }

  /**
   * Falls back to the direct path if the relay was removed. If this node leads path selection, also picks the
   * best path.
   */
  choose(relays: readonly PeerPath[], now: number): void {
    if (!relays.includes(this.#chosen)) this.#chosen = directPath;
    if (!this.#leads || this.#staysDirect(now)) return;
    const isSteady = (path: PeerPath) =>
      this.isUp(path, now) && now - (this.#states.get(path)?.since ?? now) >= steadyAfterMs;
    if (isSteady(directPath)) this.#chosen = directPath;
    else if (!this.isUp(this.#chosen, now)) this.#chosen = relays.find(isSteady) ?? this.#chosen;
  }

  /**
   * Whether to stay on the direct path. Ignores relayed probes, which a relay could forge to attract traffic.
   * If no direct probes are arriving, as during a daemon restart, the kernel's receive counters decide.
   */
  #staysDirect(now: number): boolean {
    if (this.#chosen !== directPath) return false;
    const state = this.#stateOf(directPath, now);
    if (state === undefined) return this.#isActive(now);
    return this.#leads ? state.receives || now - state.since < steadyAfterMs : state.uses;
  }

  #stateOf(path: PeerPath, now: number): PathState | undefined {
    const state = this.#states.get(path);
    return state !== undefined && now - state.time < lostAfterMs ? state : undefined;
  }
}

/** Encodes a probe as a one-byte datagram. */
export function writeProbe({ receives, uses }: PathProbe): Uint8Array {
  return Uint8Array.of(Number(receives) | (Number(uses) << 1));
}

/** Decodes a probe, ignoring any extra bits and bytes from newer versions. */
export function readProbe([flags = 0]: Uint8Array): PathProbe {
  return { receives: (flags & 1) !== 0, uses: (flags & 2) !== 0 };
}
