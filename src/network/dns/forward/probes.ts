import type { Timer } from "../../../core/index.ts";
import { flag } from "../protocol.ts";
import { Exchange, type ExchangeResult } from "./exchange.ts";
import { attemptTimeoutMs, type LookupDeps } from "./lookup.ts";
import type { Upstream } from "./upstream.ts";
import type { UpstreamQuestion } from "./upstream-question.ts";

/**
 * A root NS query, which any resolver can answer (RFC 8109 §3), so a failure points to the server itself.
 * With other names, the zone's authoritative servers could be at fault.
 */
const rootServers: UpstreamQuestion = {
  key: "probe",
  bytes: Uint8Array.of(0, 0, 2, 0, 1), // the root's name, type NS, class IN
  type: 2,
  flags: flag.RD,
  dnssecOk: false,
};

interface Probe {
  readonly exchanges: Exchange[];
  readonly startedAt: number;
  timer: Timer | undefined;
}

/**
 * Health-checks suspect and down upstream servers in the background, to confirm an outage or detect recovery.
 * Clients never wait for a probe.
 *
 * Each server has at most one probe in flight. Any response, even an error, proves that it is up. It is
 * marked down only if it is unreachable or ignores two root NS queries.
 */
export class Probes {
  readonly #deps: LookupDeps;
  readonly #running = new Map<Upstream, Probe>();

  constructor(deps: LookupDeps) {
    this.#deps = deps;
  }

  /**
   * Probes servers that have failed repeatedly, and down servers that are due for a retry. Down servers are
   * also sent the `current` lookup's question, because some servers don't answer root queries.
   */
  start(upstreams: readonly Upstream[], current?: UpstreamQuestion): void {
    const now = this.#deps.now();
    for (const upstream of upstreams) {
      if (this.#running.has(upstream)) continue;
      if (upstream.isSuspect) this.#probe(upstream, undefined);
      // If all servers are down, the lookup itself queries them.
      else if (upstream.isDueForRetry(now) && !upstreams.every(({ isDown }) => isDown)) {
        this.#probe(upstream, current);
      }
    }
  }

  cancel(upstream: Upstream): void {
    const probe = this.#running.get(upstream);
    this.#running.delete(upstream);
    probe?.timer?.stop();
    for (const exchange of probe?.exchanges ?? []) exchange.close();
  }

  close(): void {
    for (const upstream of [...this.#running.keys()]) this.cancel(upstream);
  }

  #probe(upstream: Upstream, current: UpstreamQuestion | undefined): void {
    const { now, startTimer } = this.#deps;
    const probe: Probe = { exchanges: [], startedAt: now(), timer: undefined };
    this.#running.set(upstream, probe);
    probe.timer = startTimer(attemptTimeoutMs / 2, () => {
      probe.timer = startTimer(attemptTimeoutMs / 2, () => this.#failed(upstream, probe));
      this.#query(upstream, probe, rootServers, true); // the first query may be lost, or EDNS unsupported
    });
    if (current !== undefined) this.#query(upstream, probe, current, false);
    this.#query(upstream, probe, rootServers, false);
  }

  #query(upstream: Upstream, probe: Probe, question: UpstreamQuestion, isRetry: boolean): void {
    if (!this.#isRunning(upstream, probe)) return; // an earlier query already finished the probe
    const exchange = new Exchange(upstream, question, isRetry, this.#deps, (outcome) => {
      if (this.#isRunning(upstream, probe)) this.#handleOutcome(upstream, probe, question, outcome);
    });
    probe.exchanges.push(exchange);
    exchange.start();
  }

  #handleOutcome(
    upstream: Upstream,
    probe: Probe,
    question: UpstreamQuestion,
    outcome: ExchangeResult,
  ): void {
    if (outcome.kind === "refusal") upstream.markAlive(this.#deps.now());
    const hasAnswered = outcome.kind === "answer" || outcome.kind === "refusal";
    if (!hasAnswered && question !== rootServers) return;
    if (outcome.kind === "failed") this.#failed(upstream, probe);
    else this.cancel(upstream);
  }

  #failed(upstream: Upstream, probe: Probe): void {
    upstream.recordProbeFailure(probe.startedAt, this.#deps.now());
    this.cancel(upstream);
  }

  #isRunning(upstream: Upstream, probe: Probe): boolean {
    return this.#running.get(upstream) === probe;
  }
}
