// People who need help often describe the wrong connection: the application dials another port, another name or an
// old address. So a trace also asks what the application has tried, and probes exactly that.

import { defineFindings, type Finding, type Trace, type TraceRequest } from "../../../api/index.ts";
import { isWeftError, WeftError } from "../../../core/index.ts";
import { currentMs, type FailedAttempt, isRepeated } from "../../../policy/index.ts";
import { causeOf, type Diagnosis, followedBy } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { findSources, serviceOf, type TraceSource } from "../probing/find.ts";
import type { TargetRequest } from "../protocol/rpcs.ts";
import { rank, render } from "../report.ts";
import type { TraceResult } from "../trace.ts";
import { knownSpecs } from "./app.ts";
import { traceApplication } from "./application.ts";
import { anyTimeMs, mentionsOf, type Observed, observe, type Peer, probeAttempts } from "./attempts.ts";
import { describe, describeCrash, describeReplicas, explainOwnProblem } from "./dead-end.ts";
import { recurringFindings } from "./dead-end-findings.ts";
import { traceAndFollow } from "./follow-request.ts";
import { routesOf } from "./http-target.ts";
import { mentionsServer, recurringErrors, sharesMessage } from "./log-errors.ts";

const finding = defineFindings({
  "trace/job-completed": (a: { name: string }) => [
    "ok",
    `Job ${a.name} is not running, so it has no connections to check. Its last task completed.`,
  ],
  "trace/missed-attempt": (a: { from: string }) => [
    "note",
    `But ${a.from} recently failed to open a connection, before weft was recording where they went.`,
    `weft is recording them now. Repeat the action that fails, and then run \`weft trace ${a.from}\`.`,
  ],
  "trace/app-failing/target-works": (a: { target: string }) => [
    "problem",
    `Unlike the application's own attempts, a probe to ${a.target} works.`,
  ],
  "trace/other-error": (a: { from: string; line: string }) => [
    "warning",
    `${a.from} keeps logging an error that doesn't name this server: "${a.line}". See \`weft trace ${a.from}\`.`,
  ],
});

/** Words that tie an error to a connection, although not to a particular one. */
const connectionWords = /auth|password|connect|denied|refused|reset|pipe|timed? ?out|ssl|tls|certificate/i;

/**
 * Implements `weft trace`. Throws INVALID_REQUEST, FEATURE_MISSING, NODE_UNREACHABLE if the source node doesn't
 * respond, or any {@link findSources} error.
 */
export async function diagnose(deps: TraceDeps, request: TraceRequest): Promise<Trace> {
  const ranking = rank(await (request.From === "" ? traceUrl : investigate)(deps, request));
  return request.Verbose ? { ...render(ranking), Evidence: ranking.lead.evidence } : render(ranking);
}

async function investigate(deps: TraceDeps, request: TraceRequest): Promise<readonly Diagnosis[]> {
  const { From, To } = request;
  try {
    const sources = await findSources(deps, From);
    if (To === undefined) return await traceApplication(deps, sources, request);
    const asked = await traceAndFollow(deps, sources[0], { ...request, To });
    return asked.serverError ? [asked] : await compareWithAttempts(deps, sources, asked, { ...request, To });
  } catch (error) {
    // A container that can't connect often exits, perhaps in the middle of the trace.
    if (!isWeftError(error, "CONTAINER_NOT_FOUND") && !isWeftError(error, "NODE_UNREACHABLE")) throw error;
    const name = From.replace(/@.*/, "");
    const problems = await deps.problems();
    const subject = (await describeCrash(deps, problems, name)) ?? (await describe(deps, name));
    const listed = problems.filter(
      ({ Services, Reason }) => Services.includes(name) && Reason !== "service/crash-loop",
    );
    const diagnoses = [
      await explainOwnProblem(deps, subject?.state?.status === "running" ? undefined : subject),
      ...listed.map((problem) => ({ findings: [problem] })),
    ];
    if (diagnoses.some(causeOf)) return diagnoses;
    if (To !== undefined || !subject?.service?.hasCompleted) throw error;
    return [{ findings: [finding("trace/job-completed", name, { name })] }, ...diagnoses];
  }
}

/** Requests a URL from this node, or from the service that it names. If that fails, also traces the service that serves it. */
async function traceUrl(deps: TraceDeps, request: TraceRequest): Promise<readonly Diagnosis[]> {
  const [{ node }, { To, Port, Http }] = [deps, request];
  if (To === undefined) throw new WeftError("INVALID_REQUEST", "a trace needs a source or a target");
  const specs = knownSpecs(deps);
  if (specs.some(({ Name }) => Name === To)) return investigate(deps, { ...request, From: To });
  const { own } = node.nodeRpc;
  const asked = await traceAndFollow(
    deps,
    { node: own },
    { ...request, To, From: node.nodeRpc.hostnameOf(own) },
  );
  if (causeOf(asked) === undefined || asked.serverError?.isSlow) return [asked];
  const [routed] = specs
    .flatMap((spec) => routesOf(spec).map((route) => ({ ...route, name: spec.Name })))
    .filter(({ host, path }) => host === To && Http?.Path.startsWith(path))
    .sort((a, b) => b.path.length - a.path.length);
  const From = routed?.name ?? serviceOf(deps, asked.servers?.[0]?.container);
  const whole = { IPv6: false, Protocol: "tcp", Verbose: request.Verbose } as const;
  return [
    asked,
    ...(From === undefined || Port === undefined ? [] : await investigate(deps, { ...whole, From })),
  ];
}

/** Turns a working connection into a failure if the application's own attempts fail. */
async function compareWithAttempts(
  deps: TraceDeps,
  sources: readonly TraceSource[],
  asked: TraceResult,
  request: TargetRequest,
): Promise<readonly Diagnosis[]> {
  const seen = await observe(deps, sources, anyTimeMs);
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
  const missed = seen.unattributed ? [finding("trace/missed-attempt", from, { from })] : [];
  return [
    followedBy(asked, missed),
    attempts,
    { findings: await errorsAbout(deps, sources, seen.peers, asked, request) },
  ];
}

/**
 * A server can accept a connection and then turn the client away, which only the logs show. An error is about the
 * target if it names it, if the target logs it too, or if it is about a connection and the client has no other.
 */
async function errorsAbout(
  deps: TraceDeps,
  sources: readonly TraceSource[],
  peers: readonly Peer[],
  { target, servers = [] }: TraceResult,
  { From: from, To, Port }: TargetRequest,
): Promise<readonly Finding[]> {
  const clients = await describeReplicas(deps, sources);
  const [error] = clients.flatMap(({ state }) => recurringErrors(state));
  if (error === undefined) return [];
  const theirs = (await describeReplicas(deps, servers)).flatMap(({ state }) => recurringErrors(state));
  const addresses = target?.lookup.addresses ?? [];
  const isOnlyPeer =
    peers.length > 0 && peers.every(({ address, port }) => port === Port && addresses.includes(address));
  const isAbout = (line: string) =>
    mentionsServer(line, [To], addresses) ||
    theirs.some(({ text }) => sharesMessage(line, text)) ||
    (isOnlyPeer && connectionWords.test(line));
  const found = clients.flatMap(({ state }) =>
    recurringFindings(state, serviceOf(deps, state.container), isAbout),
  );
  return found.length > 0 ? found : [finding("trace/other-error", from, { from, line: error.text })];
}

function hasAddress({ target }: TraceResult, attempt: FailedAttempt): boolean {
  return attempt.outcome !== "unresolved" && target?.lookup.addresses.includes(attempt.address) === true;
}
