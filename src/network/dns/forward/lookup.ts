import type { StartTimer, Timer } from "../../../core/index.ts";
import { rcode } from "../protocol.ts";
import { Exchange, type ExchangeDeps, type ExchangeResult } from "./exchange.ts";
import { queryOrder, type Upstream } from "./upstream.ts";
import { isPositive, type UpstreamAnswer } from "./upstream-answer.ts";
import type { UpstreamQuestion } from "./upstream-question.ts";

export interface LookupDeps extends ExchangeDeps {
  readonly startTimer: StartTimer;
}

export type LookupResult =
  | UpstreamAnswer
  | {
      readonly kind: "failure";
      /** The RCODE of the last error response, or SERVFAIL if there was none. */
      readonly rcode: number;
      /** How long the result may be cached, in seconds. */
      readonly ttlSeconds: number;
    };

/**
 * How long failures are cached. Clients retry immediately, and each retry would wait on every server again.
 * RFC 9520 §3.2 requires at least 1 s; any longer would delay recovery.
 */
const failureTtlSeconds = 1;

/** The result when a local problem prevented sending any query. Never cached. */
const notSent: LookupResult = { kind: "failure", rcode: rcode.SERVFAIL, ttlSeconds: 0 };

/** Per-attempt timeout, after which a server is considered unresponsive and the query is resent. */
export const attemptTimeoutMs = 1500;
/** Overall lookup timeout. libc resolvers give up after 5 s. */
const lookupTimeoutMs = 4500;
/** Maximum retries per lookup, on top of one query per server. */
const maxRetries = 4;

/** One query to one server. */
interface Attempt {
  readonly upstream: Upstream;
  /** The server's position in query order. Negative answers from earlier servers take precedence. */
  readonly rank: number;
  readonly startedAt: number;
  state: "waiting" | "silent" | "over";
  exchange: Exchange | undefined;
  timer: Timer | undefined;
}

/** An NXDOMAIN or NODATA answer. */
interface NegativeAnswer {
  readonly answer: UpstreamAnswer;
  readonly rank: number;
}

/**
 * Queries the upstream servers in order until one answers. The next server is tried in parallel if one is
 * slower than usual, and immediately if one returns an error or is unreachable.
 *
 * The first positive answer wins. A negative answer is accepted only once all earlier servers have answered
 * or timed out, because the first may be a corporate server with names that the others don't have.
 *
 * Timed-out queries are resent from a new socket, and the old sockets stay open for late answers. `done` is
 * called exactly once, possibly synchronously from {@link start}, unless {@link cancel} is called first.
 */
export class Lookup {
  readonly #question: UpstreamQuestion;
  readonly #deps: LookupDeps;
  readonly #done: (result: LookupResult) => void;
  readonly #attempts: Attempt[] = [];
  readonly #order: readonly Upstream[];
  /** The servers to query in the current round. Later rounds retry only the unresponsive servers. */
  #round: readonly Upstream[];
  #sentInRound = 0;
  #nextQueryTimer: Timer | undefined;
  #deadline: Timer | undefined;
  #finished = false;
  #negative: NegativeAnswer | undefined;
  #truncated: UpstreamAnswer | undefined;
  #errorRcode: number | undefined;
  #anyQuerySent = false;
  /** Position of the first server that was skipped because the sandbox hit its socket limit. */
  #firstSkippedRank = Number.POSITIVE_INFINITY;

  constructor(
    upstreams: readonly Upstream[],
    question: UpstreamQuestion,
    deps: LookupDeps,
    done: (result: LookupResult) => void,
  ) {
    this.#order = queryOrder(upstreams);
    this.#round = this.#order;
    this.#question = question;
    this.#deps = deps;
    this.#done = done;
  }

  start(): void {
    this.#deadline = this.#deps.startTimer(lookupTimeoutMs, () => this.#finishWithBest());
    this.#queryNext();
  }

  /** Cancels the lookup without calling `done`. */
  cancel(): void {
    this.#finished = true;
    this.#nextQueryTimer?.stop();
    this.#deadline?.stop();
    for (const attempt of this.#attempts) closeAttempt(attempt);
  }

  #queryNext(): void {
    this.#nextQueryTimer?.stop();
    const upstream = this.#round[this.#sentInRound++];
    if (upstream === undefined) return; // unreachable: callers check first
    const { startTimer, now } = this.#deps;
    const isRetry = this.#attempts.some((attempt) => attempt.upstream === upstream);
    const attempt: Attempt = {
      upstream,
      rank: this.#order.indexOf(upstream),
      startedAt: now(),
      state: "waiting",
      exchange: undefined,
      timer: undefined,
    };
    this.#attempts.push(attempt);
    attempt.timer = startTimer(attemptTimeoutMs, () => this.#handleTimeout(attempt));
    const isLast = this.#sentInRound === this.#round.length;
    this.#nextQueryTimer = startTimer(isLast ? attemptTimeoutMs : upstream.fallbackDelayMs, () =>
      this.#continue(),
    );
    attempt.exchange = new Exchange(upstream, this.#question, isRetry, this.#deps, (outcome) =>
      this.#handleOutcome(attempt, outcome),
    );
    attempt.exchange.start();
  }

  /** Queries the next server, or starts a new round with those that have not answered. */
  #continue(): void {
    if (this.#sentInRound === this.#round.length) {
      const open = this.#order.filter((upstream) =>
        this.#attempts.some((attempt) => attempt.upstream === upstream && attempt.state !== "over"),
      );
      if (this.#attempts.length + open.length > this.#order.length + maxRetries) return;
      this.#round = open;
      this.#sentInRound = 0;
    }
    if (this.#round.length > 0) this.#queryNext();
  }

  #handleTimeout(attempt: Attempt): void {
    attempt.state = "silent";
    attempt.upstream.recordTimeout(attempt.startedAt);
    this.#anyQuerySent = true;
    this.#finishIfNegative();
  }

  #handleOutcome(attempt: Attempt, outcome: ExchangeResult): void {
    closeAttempt(attempt);
    if (outcome.kind === "no-socket") this.#firstSkippedRank = Math.min(this.#firstSkippedRank, attempt.rank);
    else if (outcome.kind !== "not-sent") this.#anyQuerySent = true;
    if (outcome.kind === "refusal") this.#errorRcode = outcome.rcode;
    if (outcome.kind === "answer") {
      if (outcome.truncated) this.#truncated = outcome;
      else if (isPositive(outcome)) {
        this.#finish(outcome, attempt.rank);
        return;
      } else this.#keepNegative(outcome, attempt.rank);
    }
    this.#proceed();
  }

  /** Continues the lookup after an inconclusive result. */
  #proceed(): void {
    if (this.#finishIfNegative()) return;
    if (this.#negative !== undefined) return; // only earlier servers can still change the result
    if (this.#sentInRound < this.#round.length) this.#queryNext();
    else if (this.#attempts.every(({ state }) => state === "over")) this.#finishWithBest();
  }

  #keepNegative(answer: UpstreamAnswer, rank: number): void {
    if (this.#negative === undefined || rank < this.#negative.rank) this.#negative = { answer, rank };
    this.#nextQueryTimer?.stop();
  }

  /** Accepts a negative answer once no higher-priority server is pending. Returns true if finished. */
  #finishIfNegative(): boolean {
    const negative = this.#negative;
    if (negative === undefined || this.#finished) return this.#finished;
    if (this.#attempts.some(({ rank, state }) => rank < negative.rank && state === "waiting")) return false;
    this.#finish(this.#resultOf(negative), negative.rank);
    return true;
  }

  /**
   * Returns the result for a negative answer, or a failure if an earlier server was skipped because of the
   * sandbox's socket limit. Otherwise a sandbox could exhaust its sockets to poison the shared cache with a
   * false negative answer.
   */
  #resultOf({ answer, rank }: NegativeAnswer): LookupResult {
    return this.#firstSkippedRank < rank ? notSent : answer;
  }

  /** Finishes with the best result so far, once the deadline passes or all attempts are done. */
  #finishWithBest(): void {
    const failure: LookupResult = this.#anyQuerySent
      ? { kind: "failure", rcode: this.#errorRcode ?? rcode.SERVFAIL, ttlSeconds: failureTtlSeconds }
      : notSent;
    const negative = this.#negative === undefined ? undefined : this.#resultOf(this.#negative);
    this.#finish(negative ?? this.#truncated ?? failure, undefined);
  }

  /**
   * Completes the lookup. `rank` is the position of the server that answered. Records a timeout for each
   * earlier server whose response is overdue.
   */
  #finish(result: LookupResult, rank: number | undefined): void {
    if (this.#finished) return;
    const now = this.#deps.now();
    for (const attempt of this.#attempts) {
      const wasOvertaken = rank !== undefined && attempt.rank < rank && attempt.state === "waiting";
      if (wasOvertaken && now - attempt.startedAt >= attempt.upstream.fallbackDelayMs) {
        attempt.upstream.recordTimeout(attempt.startedAt);
      }
    }
    this.cancel();
    this.#done(result);
  }
}

function closeAttempt(attempt: Attempt): void {
  attempt.state = "over";
  attempt.timer?.stop();
  attempt.exchange?.close();
}
