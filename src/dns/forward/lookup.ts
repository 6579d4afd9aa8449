import { rcode } from "../protocol.ts";
import type { StartTimer, Timer } from "../timers.ts";
import { Exchange, type ExchangeTools, type Outcome } from "./exchange.ts";
import { askingOrder, type Upstream } from "./upstream.ts";
import { isPositive, type UpstreamAnswer } from "./upstream-answer.ts";
import type { UpstreamQuestion } from "./upstream-question.ts";

/** The dependencies of a {@link Lookup}. */
export interface LookupTools extends ExchangeTools {
  readonly startTimer: StartTimer;
}

/** The result of asking the upstream servers. */
export type LookupResult =
  | UpstreamAnswer
  | {
      readonly kind: "failure";
      /** The code from the last server that refused the query, or SERVFAIL if none did. */
      readonly rcode: number;
      /** How long the result may be cached, in seconds. */
      readonly lifeSeconds: number;
    };

/**
 * How long a failure is cached, in seconds. Programs repeat failed queries at once, and each would wait for all servers
 * again. RFC 9520 §3.2 requires at least 1 s. A longer time would delay clients after the servers have recovered.
 */
const failureLifeSeconds = 1;

/** No query could be sent, for a reason on this host. This result is not cached. */
const notSent: LookupResult = { kind: "failure", rcode: rcode.SERVFAIL, lifeSeconds: 0 };

/** A server without an answer for this time counts as silent, and is asked again. In ms. */
export const silenceMs = 1500;
/** Largest duration of a lookup, in ms. The resolvers of C libraries give up after 5 s. */
const lookupMs = 4500;
/** A lookup sends at most one query to each server, and this many more. */
const maxRepeats = 4;

/** One query to one server. */
interface Attempt {
  readonly upstream: Upstream;
  /**
   * Position of the server in the order of asking. Negative answers from servers with a smaller rank take precedence.
   */
  readonly rank: number;
  readonly startedAt: number;
  state: "waiting" | "silent" | "over";
  exchange: Exchange | undefined;
  timer: Timer | undefined;
}

/** A negative answer: the name does not exist, or has no record of the wanted type. */
interface NegativeAnswer {
  readonly answer: UpstreamAnswer;
  readonly rank: number;
}

/**
 * Asks upstream servers a question until a server answers. The next server is also asked if a server takes longer than
 * usual, and at once if a server refuses the query or cannot be reached.
 *
 * The first answer with records wins. A negative answer counts only after all earlier servers in the list have answered
 * or had enough time. The first server may be a company's own, and know names that the next server does not.
 *
 * Silent servers are asked again, each time from a new socket. The older sockets stay open for late answers. A lookup
 * ends with a single call of `done`, possibly during {@link begin}, or with {@link cancel}.
 */
export class Lookup {
  readonly #question: UpstreamQuestion;
  readonly #tools: LookupTools;
  readonly #done: (result: LookupResult) => void;
  readonly #attempts: Attempt[] = [];
  readonly #order: readonly Upstream[];
  /**
   * The servers of the current round, and how many of them have been asked. A new round repeats the query to silent
   * servers.
   */
  #round: readonly Upstream[];
  #askedInRound = 0;
  #step: Timer | undefined;
  #deadline: Timer | undefined;
  #over = false;
  #negative: NegativeAnswer | undefined;
  #truncated: UpstreamAnswer | undefined;
  #refusal: number | undefined;
  #reached = false;
  /** The smallest rank of a server that was not asked because the sandbox has too many open sockets. */
  #firstSkippedRank = Number.POSITIVE_INFINITY;

  constructor(
    upstreams: readonly Upstream[],
    question: UpstreamQuestion,
    tools: LookupTools,
    done: (result: LookupResult) => void,
  ) {
    this.#order = askingOrder(upstreams);
    this.#round = this.#order;
    this.#question = question;
    this.#tools = tools;
    this.#done = done;
  }

  /** Asks the first server. */
  begin(): void {
    this.#deadline = this.#tools.startTimer(lookupMs, () => this.#finishWithBest());
    this.#askNext();
  }

  /** Ends the lookup without calling `done`. */
  cancel(): void {
    this.#over = true;
    this.#step?.stop();
    this.#deadline?.stop();
    for (const attempt of this.#attempts) closeAttempt(attempt);
  }

  #askNext(): void {
    this.#step?.stop();
    const upstream = this.#round[this.#askedInRound++];
    if (upstream === undefined) return; // never: callers make sure that there is one
    const { startTimer, now } = this.#tools;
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
    attempt.timer = startTimer(silenceMs, () => this.#handleSilence(attempt));
    const isLast = this.#askedInRound === this.#round.length;
    this.#step = startTimer(isLast ? silenceMs : upstream.fallbackDelayMs, () => this.#continue());
    attempt.exchange = new Exchange(upstream, this.#question, isRetry, this.#tools, (outcome) =>
      this.#handleOutcome(attempt, outcome),
    );
    attempt.exchange.begin();
  }

  /** Asks the next server, or starts a new round with the servers that have not answered. */
  #continue(): void {
    if (this.#askedInRound === this.#round.length) {
      const open = this.#order.filter((upstream) =>
        this.#attempts.some((attempt) => attempt.upstream === upstream && attempt.state !== "over"),
      );
      if (this.#attempts.length + open.length > this.#order.length + maxRepeats) return;
      this.#round = open;
      this.#askedInRound = 0;
    }
    if (this.#round.length > 0) this.#askNext();
  }

  #handleSilence(attempt: Attempt): void {
    attempt.state = "silent";
    this.#tools.counters.upstreamTimeouts++;
    attempt.upstream.noteSilence(attempt.startedAt);
    this.#reached = true;
    this.#finishIfNegative();
  }

  #handleOutcome(attempt: Attempt, outcome: Outcome): void {
    closeAttempt(attempt);
    if (outcome.kind === "no-socket") this.#firstSkippedRank = Math.min(this.#firstSkippedRank, attempt.rank);
    else if (outcome.kind !== "not-sent") this.#reached = true;
    if (outcome.kind === "refusal") this.#refusal = outcome.rcode;
    if (outcome.kind === "answer") {
      if (outcome.truncated) this.#truncated = outcome;
      else if (isPositive(outcome)) {
        this.#finish(outcome, attempt.rank);
        return;
      } else this.#keepNegative(outcome, attempt.rank);
    }
    this.#proceed();
  }

  /** Continues the lookup after a server's result did not end it. */
  #proceed(): void {
    if (this.#finishIfNegative()) return;
    if (this.#negative !== undefined) return; // only earlier servers can still change the result
    if (this.#askedInRound < this.#round.length) this.#askNext();
    else if (this.#attempts.every(({ state }) => state === "over")) this.#finishWithBest();
  }

  #keepNegative(answer: UpstreamAnswer, rank: number): void {
    if (this.#negative === undefined || rank < this.#negative.rank) this.#negative = { answer, rank };
    this.#step?.stop();
  }

  /**
   * Ends the lookup if there is a negative answer and no earlier server may still answer. Returns whether the lookup is
   * over.
   */
  #finishIfNegative(): boolean {
    const negative = this.#negative;
    if (negative === undefined || this.#over) return this.#over;
    if (this.#attempts.some(({ rank, state }) => rank < negative.rank && state === "waiting")) return false;
    this.#finish(this.#resultOf(negative), negative.rank);
    return true;
  }

  /**
   * Returns the result for a negative answer. If an earlier server was not asked because the sandbox has too many open
   * sockets, the result is a failure. Otherwise one sandbox could exhaust its sockets, and thereby put a wrong negative
   * answer into the cache that all sandboxes share.
   */
  #resultOf({ answer, rank }: NegativeAnswer): LookupResult {
    return this.#firstSkippedRank < rank ? notSent : answer;
  }

  /** Ends the lookup with the best result so far, because the time is up or all servers have answered. */
  #finishWithBest(): void {
    const failure: LookupResult = this.#reached
      ? { kind: "failure", rcode: this.#refusal ?? rcode.SERVFAIL, lifeSeconds: failureLifeSeconds }
      : notSent;
    const negative = this.#negative === undefined ? undefined : this.#resultOf(this.#negative);
    this.#finish(negative ?? this.#truncated ?? failure, undefined);
  }

  /**
   * Ends the lookup with the result of the server with `rank`. Earlier servers that exceeded their usual time are
   * recorded as silent.
   */
  #finish(result: LookupResult, rank: number | undefined): void {
    if (this.#over) return;
    const now = this.#tools.now();
    for (const attempt of this.#attempts) {
      const wasPassed = rank !== undefined && attempt.rank < rank && attempt.state === "waiting";
      if (wasPassed && now - attempt.startedAt >= attempt.upstream.fallbackDelayMs) {
        attempt.upstream.noteSilence(attempt.startedAt);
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
