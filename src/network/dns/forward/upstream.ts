import type { IpAddress } from "../../../core/index.ts";
import { portOf, type UpstreamServer } from "./upstream-server.ts";

/** Health and query counters for an upstream server. */
export interface UpstreamStatus {
  readonly address: IpAddress;
  readonly port: number;
  /** Path of the network namespace that queries are sent from. */
  readonly netns: string;
  /**
   * A server is "down" after several consecutive failures followed by a failed health probe. It is queried
   * last until it responds again.
   */
  readonly state: "up" | "down";
  /** Smoothed response time in ms. Absent before the first answer. */
  readonly rttMs?: number;
  /** Number of queries sent. */
  readonly queries: number;
  /** Number of usable answers. */
  readonly answered: number;
  /** Number of queries that timed out, were too slow, or couldn't reach the server. */
  readonly failed: number;
}

/** Number of consecutive failures that triggers a health probe. */
const failuresUntilSuspect = 3;
/** Initial retry delay for a down server. Doubles after each failure, up to `maxRetryMs`. */
const firstRetryMs = 1000;
const maxRetryMs = 60_000;
/** How long to keep EDNS disabled for a server that failed to handle it. */
const ednsDisabledMs = 15 * 60_000;
/** The next server is queried in parallel after this multiple of the current server's smoothed RTT. */
const fallbackFactor = 4;
const minFallbackMs = 200;
const maxFallbackMs = 1000;
const unknownFallbackMs = 400;
const downFallbackMs = 50;
/** Weight of the latest sample in the smoothed RTT (RFC 6298 §2). */
const rttWeight = 1 / 8;

/** Health state of an upstream server, shared across sandboxes. Times are monotonic, in ms. */
export class Upstream {
  readonly server: UpstreamServer;
  #rttMs: number | undefined;
  #queries = 0;
  #answered = 0;
  #failed = 0;
  #failureStreak = 0;
  #lastAnswerAt = Number.NEGATIVE_INFINITY;
  #down: { until: number; retryMs: number } | undefined;
  #supportsEdns = false;
  #ednsDisabledUntil = 0;

  constructor(server: UpstreamServer) {
    this.server = server;
  }

  recordQuery(): void {
    this.#queries++;
  }

  /** Records a usable answer, its round-trip time if known, and whether the query used EDNS. */
  recordAnswer(now: number, rttMs: number | undefined, edns: boolean): void {
    this.markAlive(now);
    this.#answered++;
    if (edns) this.#supportsEdns = true;
    if (rttMs === undefined) return;
    this.#rttMs = this.#rttMs === undefined ? rttMs : this.#rttMs + (rttMs - this.#rttMs) * rttWeight;
  }

  /** Marks the server as alive. Even an error response shows that it is up. */
  markAlive(now: number): void {
    this.#lastAnswerAt = now;
    this.#failureStreak = 0;
    this.#down = undefined;
  }

  /** Records that the server could not be reached or sent a malformed answer. */
  recordFailure(): void {
    this.#failed++;
    this.#failureStreak++;
  }

  /**
   * Records a timeout for a query sent at `sentAt`. It doesn't count toward consecutive failures if the
   * server has answered another query since then.
   */
  recordTimeout(sentAt: number): void {
    this.#failed++;
    if (this.#lastAnswerAt <= sentAt) this.#failureStreak++;
  }

  /**
   * Records the failure of a probe started at `sentAt`. Returns true if this marked the server down.
   *
   * Only a failed probe can mark a server down. Failed lookups aren't enough, because any sandbox can query
   * names that make a healthy server time out.
   */
  recordProbeFailure(sentAt: number, now: number): boolean {
    if (this.#lastAnswerAt > sentAt) return false;
    const before = this.#down;
    const retryMs = before === undefined ? firstRetryMs : Math.min(before.retryMs * 2, maxRetryMs);
    this.#down = { until: now + retryMs, retryMs };
    return before === undefined;
  }

  /** Whether the server has had enough consecutive failures to need a health probe. */
  get isSuspect(): boolean {
    return !this.isDown && this.#failureStreak >= failuresUntilSuspect;
  }

  /** Whether the server is marked down. Down servers are queried last. */
  get isDown(): boolean {
    return this.#down !== undefined;
  }

  /** Whether the server is down and its retry backoff has elapsed. */
  isDueForRetry(now: number): boolean {
    return this.#down !== undefined && now >= this.#down.until;
  }

  /** Temporarily disables EDNS. Called when a plain query succeeds after an EDNS query failed. */
  disableEdns(now: number): void {
    this.#ednsDisabledUntil = now + ednsDisabledMs;
  }

  /**
   * Whether the next query should use EDNS. Some firewalls silently drop EDNS packets, so a retry omits EDNS
   * unless the server is known to support it. If that retry succeeds, call {@link Upstream.disableEdns}.
   */
  wantsEdns(now: number, isRetry: boolean): boolean {
    return now >= this.#ednsDisabledUntil && (this.#supportsEdns || !isRetry);
  }

  /** How long to wait for this server before also querying the next one. */
  get fallbackDelayMs(): number {
    if (this.isDown) return downFallbackMs;
    if (this.#rttMs === undefined) return unknownFallbackMs;
    return Math.min(Math.max(this.#rttMs * fallbackFactor, minFallbackMs), maxFallbackMs);
  }

  get status(): UpstreamStatus {
    const { address, netns } = this.server;
    return {
      address,
      port: portOf(this.server),
      netns,
      state: this.isDown ? "down" : "up",
      ...(this.#rttMs === undefined ? {} : { rttMs: this.#rttMs }),
      queries: this.#queries,
      answered: this.#answered,
      failed: this.#failed,
    };
  }
}

/** Returns the servers in query order: as configured, but with down servers last. */
export function queryOrder(upstreams: readonly Upstream[]): readonly Upstream[] {
  const down = upstreams.filter(({ isDown }) => isDown);
  if (down.length === 0) return upstreams;
  return [...upstreams.filter(({ isDown }) => !isDown), ...down];
}
