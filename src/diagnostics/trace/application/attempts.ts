// Reads the attempts that containers have failed to make, and repeats them as probes.

import { defineFindings, type Finding, type TraceRequest } from "../../../api/index.ts";
import { attemptKey, attemptText, type FailedAttempt, isRepeated } from "../../../policy/index.ts";
import { causeOf, type Diagnosis, followedBy, precededBy } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { rpcTimeoutMs, type TraceSource } from "../probing/find.ts";
import { callSource } from "../probing/prober.ts";
import { attemptsRpc } from "../protocol/application-rpcs.ts";
import { resolveRpc, type TargetRequest } from "../protocol/rpcs.ts";
import { type TraceResult, traceConnection } from "../trace.ts";
import { explainDeadEnd } from "./dead-end.ts";
import { attemptFinding } from "./dead-end-findings.ts";
import { checkHangUp } from "./hang-up.ts";

const finding = defineFindings({
  "trace/other-attempt": (a: { client: string; message: string; isOver: boolean }) => [
    "warning",
    `${a.client} failed to ${a.message}.${a.isOver ? " That works now." : ""}`,
  ],
  "trace/app-failing/intermittent": (a: { server: string }) => [
    "problem",
    "That fails only some of the time, and a probe has just got through.",
    `The server may be restarting or overloaded. Check the logs of ${a.server}.`,
  ],
  "trace/app-failing/unlike-probe": () => [
    "problem",
    "It is still failing, although a probe from the same container gets through.",
    "The server may be overloaded, or a rule may match the application's user or source port. To see its packets, run `weft capture`.",
  ],
  "trace/old-address": () => ["note", "That is an old address."],
  "trace/app-failing/old-address": (a: { client: string; name: string; addresses: readonly string[] }) => [
    "problem",
    `That is an old address: ${a.name} is now at ${a.addresses.join(", ")}, which works.`,
    `Restart or reload ${a.client}, and configure it to resolve names again when they change (in nginx, \`resolver 127.0.0.11\` with the name in a variable).`,
  ],
});

/** How many attempts are probed in search of one that still fails, and how many others are listed. */
const maxProbed = 10;
const maxMentioned = 3;

/** Asks for every server that a container is known to have used. */
export const anyTimeMs = Number.MAX_SAFE_INTEGER;

/** A failed attempt, and the container that made it. */
export interface Observed {
  readonly source: TraceSource;
  readonly attempt: FailedAttempt;
  /** How long the container has been running. */
  readonly ageMs: number;
}

/** A server that a container has used. */
export type Peer = Awaited<ReturnType<typeof observe>>["peers"][number];

/** Collects the failed attempts of the sources that are running, the most telling first. */
export async function observe({ node }: TraceDeps, sources: readonly TraceSource[], peersWithinMs?: number) {
  const ask = async (source: TraceSource) => {
    const { container } = source;
    if (container === undefined) return [];
    const options = { nodes: [source.node], idleMs: rpcTimeoutMs };
    const [response] = await node.nodeRpc.collect(attemptsRpc, { container, peersWithinMs }, options);
    return (response?.items ?? []).slice(0, 1).map((report) => ({ ...report, source }));
  };
  const reports = (await Promise.all(sources.map(ask))).flat();
  return {
    count: reports.length,
    ageMs: Math.min(...reports.map(({ ageMs }) => ageMs)),
    unattributed: reports.find(({ unattributed }) => unattributed)?.unattributed,
    // An address in a report is untrusted, so it stays with its source and is only ever probed from there.
    failed: reports
      .flatMap(({ source, failed, ageMs }) => failed.map((attempt): Observed => ({ source, attempt, ageMs })))
      .sort((a, b) => Number(isRepeated(b.attempt)) - Number(isRepeated(a.attempt))),
    peers: reports.flatMap(({ source, peers }) => peers.map((peer) => ({ ...peer, source }))),
  };
}

/** Returns how often the same attempt had failed in another observation. */
function countIn(others: readonly Observed[], { source, attempt }: Observed): number {
  const isSame = (other: Observed) =>
    other.source === source && attemptKey(other.attempt) === attemptKey(attempt);
  return others.find(isSame)?.attempt.count ?? 0;
}

/** Returns a request for a TCP trace from the same source to another destination. */
export function targetRequest({ From, Verbose }: TraceRequest, To: string, Port?: number): TargetRequest {
  return { From, To, Port, Protocol: "tcp", IPv6: false, Verbose };
}

/** Lists the first few attempts beside the verdict. */
export function mentionsOf(attempts: readonly Observed[], isOver = false): readonly Finding[] {
  return attempts
    .slice(0, maxMentioned)
    .map(({ source: { container: client = "" }, attempt }) =>
      finding("trace/other-attempt", client, { client, message: attemptText(attempt), isOver }),
    );
}

/** Probes attempts in order until one still fails, and mentions the others. */
export async function probeAttempts(
  deps: TraceDeps,
  attempts: readonly Observed[],
  request: TraceRequest,
): Promise<Diagnosis> {
  const distinct = attempts.filter(
    (one, at) => attempts.findIndex(({ attempt }) => attemptKey(attempt) === attemptKey(one.attempt)) === at,
  );
  const over: Finding[] = [];
  for (const [at, one] of distinct.slice(0, maxProbed).entries()) {
    const result = await probeAttempt(deps, one, request);
    if (result !== undefined) {
      const { findings, hops, evidence } = result;
      const lead = attemptFinding(one.source.container ?? "", one.attempt);
      return {
        findings: [lead, ...findings, ...over, ...mentionsOf(distinct.slice(at + 1))],
        hops,
        evidence,
      };
    }
    over.push(...mentionsOf([one], true));
  }
  return { findings: over };
}

/** Repeats an attempt as a probe. Returns undefined if the failure is over. */
async function probeAttempt(
  deps: TraceDeps,
  observed: Observed,
  request: TraceRequest,
): Promise<Diagnosis | undefined> {
  const { source, attempt } = observed;
  const { name } = attempt;
  const port = attempt.outcome === "unresolved" ? undefined : attempt.port;
  const [current] =
    name === undefined
      ? []
      : await callSource(
          deps,
          source,
          resolveRpc,
          { ...source, protocol: "tcp", port, to: name, isIpv6: false },
          1,
        );
  const addresses = current?.lookup.addresses ?? [];
  if (attempt.outcome === "unresolved")
    return addresses.length > 0 ? undefined : traceTarget(deps, source, targetRequest(request, attempt.name));

  const probed = await traceTarget(deps, source, targetRequest(request, attempt.address, attempt.port));
  if (causeOf(probed) === undefined) {
    const server = probed.servers?.[0]?.container ?? name ?? attempt.address;
    if (attempt.isIntermittent)
      return { findings: [finding("trace/app-failing/intermittent", server, { server })] };
    if (countIn((await observe(deps, [source])).failed, observed) <= attempt.count) return undefined;
    return { findings: [finding("trace/app-failing/unlike-probe", server)], hops: probed.hops };
  }
  const isStale =
    name !== undefined && !attempt.address.includes(":") && !addresses.includes(attempt.address);
  if (!isStale) return probed;

  // Public names rotate between addresses, so an old one only explains the failure if the new one works.
  const byName = await traceTarget(deps, source, targetRequest(request, name, attempt.port));
  if (causeOf(byName))
    return name.includes(".") && addresses.length > 0
      ? probed
      : precededBy([finding("trace/old-address", name)], byName);
  const facts = { client: source.container ?? "", name, addresses };
  return { ...probed, findings: [finding("trace/app-failing/old-address", name, facts)] };
}

/** Traces one destination, and explains a dead end. A server error is not one, since the request went on from there. */
export async function traceTarget(
  deps: TraceDeps,
  source: TraceSource,
  request: TargetRequest,
): Promise<TraceResult> {
  const result = await traceConnection(deps, source, request);
  if (result.serverError) return result;
  if (causeOf(result)) return followedBy(result, await explainDeadEnd(deps, source, request, result));
  // Hosts often ban clients that open many connections, so only a container gets another one.
  const { address, port, protocol } = result.evidence ?? {};
  const isPlainTcp = protocol === "tcp" && request.Http === undefined && result.servers?.length;
  return isPlainTcp && address && port
    ? followedBy(result, await checkHangUp(deps, source, { address, port }, result.servers?.[0]?.container))
    : result;
}
