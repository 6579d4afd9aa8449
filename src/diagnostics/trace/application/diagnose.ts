// People who need help often describe the wrong connection: the application dials another port, another name or an
// old address. So a trace first asks what the application has tried, and probes exactly that.

import { defineFindings, type Finding, type Trace, type TraceRequest } from "../../../api/index.ts";
import { isWeftError, WeftError } from "../../../core/index.ts";
import { currentMs, type FailedAttempt, isRepeated } from "../../../policy/index.ts";
import { causeOf, type Diagnosis, followedBy } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { findSources, type TraceSource } from "../probing/find.ts";
import type { TargetRequest } from "../protocol/rpcs.ts";
import { rank, render } from "../report.ts";
import type { TraceResult } from "../trace.ts";
import { mentionsOf, type Observed, observe, probeAttempts } from "./attempts.ts";
import { describe, neighborsOf, serviceBehind } from "./dead-end.ts";
import { logAdvice, loggedError, ownFailure, problemText, type Subject } from "./dead-end-findings.ts";
import { traceAndFollow } from "./follow-request.ts";

const repeatAdvice = (from: string) =>
  `weft is recording them now. Repeat the action that fails, and then run \`weft trace ${from}\`.`;
const unattributedText = ({ from, count }: { from: string; count: number }) =>
  `${from} recently failed to open ${count === 1 ? "a connection" : `${count} connections`}, before weft was recording where they went.`;

const finding = defineFindings({
  "trace/app-failing/unattributed": (a: { from: string; count: number }) => [
    "problem",
    unattributedText(a),
    repeatAdvice(a.from),
  ],
  "trace/unattributed": (a: { from: string; count: number }) => [
    "note",
    unattributedText(a),
    repeatAdvice(a.from),
  ],
  "trace/not-retried": (a: { from: string }) => [
    "warning",
    `${a.from} has not tried again lately, so ignore this if you have reconfigured it since.`,
  ],
  "trace/no-failed-attempts": (a: { from: string }) => [
    "ok",
    `${a.from} has no failing TCP connections or DNS lookups right now.`,
    `If requests fail after connecting, trace the URL: \`weft trace ${a.from} URL\`.`,
  ],
  "trace/app-failing/target-works": (a: { target: string }) => [
    "problem",
    `Unlike the application's own attempts, a probe to ${a.target} works.`,
  ],
});

/** How long to wait for another attempt if the first one was missed or may be yet to come, and how often to look. */
const wait = { defaultMs: 5000, intervalMs: 500, youngMs: 10_000 } as const;

/**
 * Implements `weft trace`. Throws INVALID_REQUEST, FEATURE_MISSING, NODE_UNREACHABLE if the source node doesn't
 * respond, or any {@link findSources} error.
 */
export async function diagnose(deps: TraceDeps, request: TraceRequest): Promise<Trace> {
  const ranking = rank(await investigate(deps, request));
  return request.Verbose ? { ...render(ranking), Evidence: ranking.lead.evidence } : render(ranking);
}

async function investigate(deps: TraceDeps, request: TraceRequest): Promise<readonly Diagnosis[]> {
  const { From, To } = request;
  try {
    const sources = await findSources(deps, From);
    if (To === undefined) return [await traceApplication(deps, sources, request)];
    const asked = await traceAndFollow(deps, sources[0], { ...request, To });
    return asked.serverError ? [asked] : await compareWithAttempts(deps, sources, asked, { ...request, To });
  } catch (error) {
    // A container that can't connect often exits, perhaps in the middle of the trace.
    const mayHaveStopped =
      isWeftError(error, "CONTAINER_NOT_FOUND") || isWeftError(error, "NODE_UNREACHABLE");
    const findings = mayHaveStopped ? await explainOwnProblem(deps, From, true) : undefined;
    if (findings === undefined) throw error;
    return [{ findings }];
  }
}

/** Diagnoses what the application is failing to reach. */
async function traceApplication(
  deps: TraceDeps,
  sources: readonly [TraceSource, ...TraceSource[]],
  request: TraceRequest,
): Promise<Diagnosis> {
  const { From, WaitSeconds } = request;
  if (sources.every(({ container }) => container === undefined)) {
    const subject = await describe(deps, From.replace(/@.*/, ""), [sources[0].node]);
    const advice = `Specify a target, as in \`weft trace ${From} HOST:PORT\``;
    throw notObserved(`${From} uses the host's network`, subject, advice);
  }
  let seen = await observe(deps, sources);
  const mayFailSoon = seen.unattributed !== undefined || seen.ageMs < wait.youngMs;
  const waitMs = WaitSeconds === undefined ? Number(mayFailSoon) * wait.defaultMs : WaitSeconds * 1000;
  for (
    const until = deps.clock.monotonic() + waitMs;
    seen.failed.length === 0 && deps.clock.monotonic() < until;
  ) {
    await deps.clock.sleep(wait.intervalMs);
    seen = await observe(deps, sources);
  }

  const attempts = await probeAttempts(deps, seen.failed, request);
  const isQuiet = seen.failed.every(({ attempt }) => attempt.sinceLastMs >= currentMs);
  if (causeOf(attempts))
    return followedBy(attempts, isQuiet ? [finding("trace/not-retried", From, { from: From })] : []);
  const problem = await explainOwnProblem(deps, From, false);
  if (problem !== undefined) return { findings: problem };
  if (seen.count === 0)
    throw new WeftError(
      "NODE_UNREACHABLE",
      `cannot observe ${From}: it is not running yet, or its node is not responding`,
    );
  const subject = await describeFirst(deps, sources);
  if (subject?.state?.isolatedBy !== undefined)
    throw notObserved(`${From} runs under ${subject.state.isolatedBy}`, subject, logAdvice(subject));
  const { count } = seen.unattributed ?? {};
  const main =
    count === undefined
      ? finding("trace/no-failed-attempts", From, { from: From })
      : finding("trace/app-failing/unattributed", From, { from: From, count });
  return {
    findings: [main, ...(subject ? loggedError(subject) : []), ...attempts.findings],
    unverified:
      seen.count < sources.length
        ? [`Only ${seen.count} of ${sources.length} replicas could be observed.`]
        : [],
  };
}

/** Turns a working connection into a failure if the application's own attempts fail. */
async function compareWithAttempts(
  deps: TraceDeps,
  sources: readonly TraceSource[],
  asked: TraceResult,
  request: TargetRequest,
): Promise<readonly Diagnosis[]> {
  const seen = await observe(deps, sources);
  const isSame = ({ attempt }: Observed) =>
    attempt.outcome === "unresolved"
      ? attempt.name === request.To
      : attempt.port === request.Port && hasAddress(asked, attempt);
  const current = seen.failed.filter(({ attempt }) => attempt.sinceLastMs < currentMs);
  if (causeOf(asked)) return [followedBy(asked, mentionsOf(current.filter((one) => !isSame(one))))];

  // A single failure elsewhere is only worth a mention, but one that resembles the target is probably the answer.
  const isSimilar = ({ attempt }: Observed) =>
    attempt.outcome === "unresolved"
      ? attempt.name === request.To || !attempt.name.includes(".")
      : attempt.port === request.Port || hasAddress(asked, attempt);
  const suspects = new Set([
    ...current.filter(isSimilar),
    ...current.filter(({ attempt }) => isRepeated(attempt)),
  ]);
  const attempts = followedBy(
    await probeAttempts(deps, [...suspects], request),
    mentionsOf(current.filter((one) => !suspects.has(one))),
  );
  const { From: from, To, Port } = request;
  const target = Port === undefined ? To : `${To}:${Port}`;
  if (causeOf(attempts))
    return [followedBy(attempts, [finding("trace/app-failing/target-works", To, { target })]), asked];
  // A server can accept a connection and then turn the client away, which only the client's log shows.
  const subject = await describeFirst(deps, sources);
  const { count } = seen.unattributed ?? {};
  const missed = count === undefined ? [] : [finding("trace/unattributed", from, { from, count })];
  return [followedBy(asked, [...missed, ...(subject ? loggedError(subject) : [])]), attempts];
}

async function describeFirst(deps: TraceDeps, [source]: readonly TraceSource[]) {
  return source?.container ? describe(deps, source.container, [source.node]) : undefined;
}

/** Returns the error for a container whose lack of recorded failures means nothing. */
function notObserved(reason: string, subject: Subject | undefined, advice: string): WeftError {
  const error = subject && loggedError(subject)[0]?.Found;
  const message = `${reason}, where weft does not observe connections. ${error ? `${error} ` : ""}${advice}`;
  return new WeftError("INVALID_REQUEST", message);
}

function hasAddress({ target }: TraceResult, attempt: FailedAttempt): boolean {
  return attempt.outcome !== "unresolved" && target?.lookup.addresses.includes(attempt.address) === true;
}

/** Explains a source that has stopped or, unless `mustBeStopped`, is otherwise unwell. It can't send probes. */
async function explainOwnProblem(
  deps: TraceDeps,
  from: string,
  mustBeStopped: boolean,
): Promise<readonly Finding[] | undefined> {
  const subject = await describe(deps, from.replace(/@.*/, ""));
  if (subject?.state === undefined || problemText(subject) === undefined) return undefined;
  const { status, health, node, networks, failed: attempts } = subject.state;
  if (status === "running" && (mustBeStopped || health?.status === "starting")) return undefined;
  const [attempt] = attempts;
  const [name, port] = attempt?.outcome === "unresolved" ? [attempt.name] : [undefined, attempt?.port];
  const [neighbors, server] = await Promise.all([
    attempt ? neighborsOf(deps, node, networks, port) : [],
    name === undefined ? undefined : describe(deps, serviceBehind(deps, name, networks) ?? name),
  ]);
  return ownFailure(subject, { neighbors, server });
}
