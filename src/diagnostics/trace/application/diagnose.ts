// People who need help often describe the wrong connection: the application dials another port, another name or an
// old address. So a trace first asks what the application has tried, and probes exactly that.

import type { Trace, TraceRequest } from "../../../api/index.ts";
import { isWeftError, WeftError } from "../../../core/index.ts";
import { currentMs, type FailedAttempt, isRepeated } from "../../../policy/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { findSources, type TraceSource } from "../probing/find.ts";
import { failed } from "../probing/prober.ts";
import type { TargetRequest } from "../protocol/rpcs.ts";
import { type TraceResult, withFindings } from "../trace.ts";
import { mentionsOf, type Observed, observe, probeAttempts, traceTarget } from "./attempts.ts";
import { describe, neighborsOf, serviceBehind } from "./dead-end.ts";
import { logAdvice, loggedErrorText, ownFailure, problemText, type Subject } from "./dead-end-text.ts";
import { followRequest } from "./follow-request.ts";

/** How long to wait for another attempt if the first one was missed or may be yet to come, and how often to look. */
const wait = { defaultMs: 5000, intervalMs: 500, youngMs: 10_000 } as const;

/**
 * Implements `weft trace`. Throws INVALID_REQUEST, FEATURE_MISSING, NODE_UNREACHABLE if the source node doesn't
 * respond, or any {@link findSources} error.
 */
export async function diagnose(deps: TraceDeps, request: TraceRequest): Promise<TraceResult> {
  const { From, To } = request;
  try {
    const sources = await findSources(deps, From);
    if (To === undefined) return await traceApplication(deps, sources, request);
    const result = await traceTarget(deps, sources[0], { ...request, To });
    if (result.serverError !== undefined) return await followRequest(deps, result, request);
    return await compareWithAttempts(deps, sources, result, { ...request, To });
  } catch (error) {
    // A container that can't connect often exits, perhaps in the middle of the trace.
    const mayHaveStopped =
      isWeftError(error, "CONTAINER_NOT_FOUND") || isWeftError(error, "NODE_UNREACHABLE");
    const trace = mayHaveStopped ? await explainOwnProblem(deps, From, true) : undefined;
    if (trace === undefined) throw error;
    return { trace };
  }
}

/** Diagnoses what the application is failing to reach. */
async function traceApplication(
  deps: TraceDeps,
  sources: readonly [TraceSource, ...TraceSource[]],
  request: TraceRequest,
): Promise<TraceResult> {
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

  const { result, findings } = await probeAttempts(deps, seen.failed, request);
  const isQuiet = seen.failed.every(({ attempt }) => attempt.sinceLastMs >= currentMs);
  const note = isQuiet
    ? [`${From} has not tried again lately, so ignore this if you have reconfigured it since.`]
    : [];
  if (result !== undefined) return withFindings(result, [...findings, ...note]);
  const problem = await explainOwnProblem(deps, From, false);
  if (problem !== undefined) return { trace: problem };
  if (seen.count === 0)
    throw new WeftError(
      "NODE_UNREACHABLE",
      `cannot observe ${From}: it is not running yet, or its node is not responding`,
    );
  const subject = await describeFirst(deps, sources);
  if (subject?.state?.isolatedBy !== undefined)
    throw notObserved(`${From} runs under ${subject.state.isolatedBy}`, subject, logAdvice(subject));
  const error = subject && loggedErrorText(subject);
  if (seen.unattributed !== undefined) {
    const verdict = `${unattributedText(From, seen.unattributed)}. ${error ?? ""}`.trim();
    return { trace: failed({ cause: "app-failing", verdict, advice: repeatAdvice(From) }, []) };
  }
  const verdict = `${From} has no failing TCP connections or DNS lookups right now`;
  return {
    trace: {
      Reachable: true,
      Verdict: error === undefined ? `${verdict}.` : `${verdict}, but ${error}`,
      Advice: `If requests fail after connecting, trace the URL: \`weft trace ${From} URL\`.`,
      Hops: [],
      OtherFindings: [...findings],
      Unverified:
        seen.count < sources.length
          ? [`Only ${seen.count} of ${sources.length} replicas could be observed.`]
          : [],
    },
  };
}

/** Turns a working connection into a failure if the application's own attempts fail. */
async function compareWithAttempts(
  deps: TraceDeps,
  sources: readonly TraceSource[],
  asked: TraceResult,
  request: TargetRequest,
): Promise<TraceResult> {
  const seen = await observe(deps, sources);
  const isSame = ({ attempt }: Observed) =>
    attempt.outcome === "unresolved"
      ? attempt.name === request.To
      : attempt.port === request.Port && hasAddress(asked, attempt);
  const current = seen.failed.filter(({ attempt }) => attempt.sinceLastMs < currentMs);
  if (!asked.trace.Reachable) return withFindings(asked, mentionsOf(current.filter((one) => !isSame(one))));

  // A single failure elsewhere is only worth a mention, but one that resembles the target is probably the answer.
  const isSimilar = ({ attempt }: Observed) =>
    attempt.outcome === "unresolved"
      ? attempt.name === request.To || !attempt.name.includes(".")
      : attempt.port === request.Port || hasAddress(asked, attempt);
  const suspects = new Set([
    ...current.filter(isSimilar),
    ...current.filter(({ attempt }) => isRepeated(attempt)),
  ]);
  const { result, findings } = await probeAttempts(deps, [...suspects], request);
  const mentions = [...findings, ...mentionsOf(current.filter((one) => !suspects.has(one)))];
  const reaches = asked.trace.Verdict.replace(/\.$/, "");
  if (result !== undefined) {
    const Verdict = `${reaches}, but the application's own attempts fail. ${result.trace.Verdict}`;
    return withFindings({ ...result, trace: { ...result.trace, Cause: "app-failing", Verdict } }, mentions);
  }
  // A server can accept a connection and then turn the client away, which only the client's log shows.
  const subject = await describeFirst(deps, sources);
  const error = subject && loggedErrorText(subject);
  if (seen.unattributed === undefined) {
    const Verdict = error === undefined ? asked.trace.Verdict : `${reaches}, but ${error}`;
    return withFindings({ ...asked, trace: { ...asked.trace, Verdict } }, mentions);
  }
  const Verdict =
    `${reaches}, but ${unattributedText(request.From, seen.unattributed)}. ${error ?? ""}`.trim();
  return withFindings(
    { ...asked, trace: { ...asked.trace, Verdict, Advice: repeatAdvice(request.From) } },
    mentions,
  );
}

async function describeFirst(deps: TraceDeps, [source]: readonly TraceSource[]) {
  return source?.container ? describe(deps, source.container, [source.node]) : undefined;
}

/** Returns the error for a container whose lack of recorded failures means nothing. */
function notObserved(reason: string, subject: Subject | undefined, advice: string): WeftError {
  const error = subject && loggedErrorText(subject);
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
): Promise<Trace | undefined> {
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
  return failed(ownFailure(subject, { neighbors, server }), []);
}

function unattributedText(from: string, { count }: { readonly count: number }): string {
  const connections = count === 1 ? "a connection" : `${count} connections`;
  return `${from} recently failed to open ${connections}, before weft was recording where they went`;
}

function repeatAdvice(from: string): string {
  return `weft is recording them now. Repeat the action that fails, and then run \`weft trace ${from}\`.`;
}
