import type { UpstreamServer } from "./upstream-server.ts";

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
  #failureStreak = 0;
  #lastAnswerAt = Number.NEGATIVE_INFINITY;
  #down: { until: number; retryMs: number } | undefined;
  #supportsEdns = false;
  #ednsDisabledUntil = 0;

  constructor(server: UpstreamServer) {
    this.server = server;
  }

  /** Records a usable answer, its round-trip time if known, and whether the query used EDNS. */
  recordAnswer(now: number, rttMs: number | undefined, edns: boolean): void {
    this.markAlive(now);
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
    this.#failureStreak++;
  }

  /**
   * Records a timeout for a query sent at `sentAt`. It doesn't count toward consecutive failures if the
   * server has answered another query since then.
   */
  recordTimeout(sentAt: number): void {
    if (this.#lastAnswerAt <= sentAt) this.#failureStreak++;
  }

  /**
   * Records the failure of a probe started at `sentAt`.
   *
   * Only a failed probe can mark a server down. Failed lookups aren't enough, because any sandbox can query
   * names that make a healthy server time out.
   */
  recordProbeFailure(sentAt: number, now: number): void {
    if (this.#lastAnswerAt > sentAt) return;
    const before = this.#down;
    const retryMs = before === undefined ? firstRetryMs : Math.min(before.retryMs * 2, maxRetryMs);
    this.#down = { until: now + retryMs, retryMs };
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
}

/** Returns the servers in query order: as configured, but with down servers last. */
export function queryOrder(upstreams: readonly Upstream[]): readonly Upstream[] {
  const down = upstreams.filter(({ isDown }) => isDown);
  if (down.length === 0) return upstreams;
  return [...upstreams.filter(({ isDown }) => !isDown), ...down];
}
