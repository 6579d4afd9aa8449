import type { Trace, TraceHop, TraceRequest } from "../../api/index.ts";
import type { NodeAnswer, Question } from "../../cluster/index.ts";
import { type Id, newId, WeftError } from "../../core/index.ts";
import { formatSocketAddress } from "../../ports/index.ts";
import { findNamesake, findSource, type Source, silenceMs } from "./find.ts";
import type { TraceParts } from "./node/trace-parts.ts";
import {
  type Aim,
  aimQuestion,
  probeQuestion,
  type Round,
  reportQuestion,
  watchQuestion,
} from "./questions.ts";
import { nameHops, whyUnknown } from "./verdict/names.ts";
import type { Evidence, Failure } from "./verdict/scene.ts";
import { judge, packetSent, proxyReached } from "./verdict/verdict.ts";

/** A trace and the evidence it was derived from. */
export interface Traced {
  readonly trace: Trace;
  readonly evidence?: Evidence | undefined;
  /** Whether the probes used IPv4 for a name that also has an IPv6 address. */
  readonly alsoIpv6?: boolean | undefined;
}

/**
 * Sends real probes from a container or node, and reports how far they got and why. Throws INVALID_REQUEST,
 * NODE_UNREACHABLE if the source node doesn't respond, or any {@link findSource} error.
 */
export async function traceConnection(parts: TraceParts, request: TraceRequest): Promise<Traced> {
  if (/^(0\.0\.0\.0|[0:]*::[0:]*)$/.test(request.To))
    throw new WeftError(
      "INVALID_REQUEST",
      `${request.To} means that a server listens on all addresses: trace to one of them, or to the name of its container or node`,
    );
  const source = await findSource(parts, request.From);
  const traced = await traceAllPackets(parts, source, request);
  if (traced.trace.Reachable && traced.alsoIpv6) {
    // Many clients try IPv6 first. They fall back to IPv4 on an error, but hang if packets are dropped.
    const { trace, evidence } = await traceAllPackets(parts, source, { ...request, IPv6: true });
    const hint = `IPv4 works, but ${request.To} has an IPv6 address too, which many programs try first.`;
    if (!trace.Reachable && evidence?.outcome.result !== "error")
      return { evidence, trace: { ...trace, OtherFindings: [hint, ...trace.OtherFindings] } };
  }

  // The proxy accepts connections before dialing its backend, so continue the trace from the proxy.
  const proxy = traced.trace.Reachable && traced.evidence ? proxyReached(traced.evidence) : undefined;
  if (proxy === undefined) return traced;
  // The backend address is untrusted, so probe it only from the node that reported it.
  const { id: node, name } = proxy.node;
  const onward = await traceFrom(
    parts,
    { node },
    { ...request, To: proxy.address, Port: proxy.port },
    undefined,
  );
  const Text = `weft's proxy connects to ${formatSocketAddress(proxy.address, proxy.port)}`;
  const hop: TraceHop = { Node: name, Namespace: name, Direction: "forward", Step: "proxy", Text, Rules: [] };
  const Hops = [
    ...traced.trace.Hops.filter(({ Direction }) => Direction === "forward"),
    hop,
    ...onward.trace.Hops,
  ];
  if (onward.evidence && proxyReached(onward.evidence)) return { trace: failed(lostRules(name), Hops) };
  const before = onward.trace.Reachable ? `The probe reaches weft's proxy, and ` : "";
  return { ...onward, trace: { ...onward.trace, Verdict: before + onward.trace.Verdict, Hops } };
}

/** Size of a probe with a few bytes of payload. User-specified sizes are always larger. */
const littleData = 99;

/** Traces the first packet and then, if needed, post-handshake data and large packets both ways. */
async function traceAllPackets(parts: TraceParts, source: Source, request: TraceRequest): Promise<Traced> {
  const small = await traceFrom(parts, source, request, undefined);
  const result = small.evidence?.outcome.result;
  if (result === "stalled") {
    const later = await traceFrom(parts, source, request, littleData);
    return later.trace.Reachable ? small : later;
  }
  if (!small.trace.Reachable || result === "closed" || request.Size === undefined) return small;
  const large = await traceFrom(parts, source, request, request.Size);
  const sent =
    large.trace.Reachable && request.Port !== undefined && large.evidence && packetSent(large.evidence);
  if (!sent) return large;
  // We can't control the size of the server's reply, so test the return path with a large ping.
  const { Port: _, ...ping } = { ...request, To: sent.destination };
  const echo = await traceFrom(parts, source, ping, sent.length);
  if (echo.trace.Reachable) return large;
  if ((await traceFrom(parts, source, ping, undefined)).trace.Reachable) return echo;
  const hint = `Large answers were not tried, because ${sent.destination} answers no ping.`;
  return { ...large, trace: { ...large.trace, OtherFindings: [...large.trace.OtherFindings, hint] } };
}

/** Resolves the target, sends one round of probes, and returns the trace of the worst result. */
async function traceFrom(
  parts: TraceParts,
  source: Source,
  request: TraceRequest,
  size: number | undefined,
): Promise<Traced> {
  const { To, Port: port, Verbose } = request;
  const { container } = source;
  const sender = { container, port, protocol: port === undefined ? "icmp" : request.Protocol } as const;
  const node = parts.node.questions.hostnameOf(source.node);
  const asker = {
    name: container ?? node,
    node,
    isHost: container === undefined,
    isTask: /\.[0-9a-f]{12}$/.test(container ?? ""),
  };

  const [aim] = await askSource(parts, source, aimQuestion, { ...sender, to: To, isIpv6: request.IPv6 }, 1);
  const names = nameHops(asker, To, aim);
  if (aim.probes.length === 0)
    return { trace: failed(whyUnknown(asker, To, aim, await findNamesake(parts, source, To)), names) };
  if (aim.hasNoFreePort) return { trace: failed(noFreePort(asker.name), names) };

  const round = { ...sender, id: newId(parts.random), node: source.node, probes: aim.probes, size };
  const judged = (await runRound(parts, round, aim, Verbose)).map((evidence) => ({
    evidence,
    trace: judge(evidence, Verbose),
  }));
  const failures = judged.filter(({ trace }) => !trace.Reachable);
  const { trace, evidence } =
    failures.find((one) => one.trace.Cause !== "not-seen") ?? failures[0] ?? (judged[0] as Traced); // never empty
  return {
    evidence,
    alsoIpv6: aim.lookup.alsoIpv6,
    trace: {
      ...trace,
      Hops: [...names, ...trace.Hops],
      OtherFindings: [...tally(aim, failures.length), ...trace.OtherFindings],
    },
  };
}

/** Starts tracing, sends the probes, and returns evidence for the first and any failed ones. */
async function runRound(
  parts: TraceParts,
  round: Round,
  aim: Aim,
  isVerbose: boolean,
): Promise<readonly Evidence[]> {
  const { questions } = parts.node;
  const ids = [...new Set([round.node, ...aim.nodes])];
  const watching = await questions.collect(watchQuestion, round, { nodes: ids, silenceMs });
  const nodes = watching.flatMap(({ node, failure }) => (failure === undefined ? node : []));
  const report = (probes: number[], hasFailed: boolean) =>
    questions.collect(reportQuestion, { id: round.id, probes, isVerbose, hasFailed }, { nodes, silenceMs });
  const outcomes = await askSource(parts, round, probeQuestion, round, round.probes.length).catch(
    async (error: unknown) => {
      await report([], false); // stops tracing
      throw error;
    },
  );
  const unanswered = outcomes.flatMap(({ result }, probe) => (result === "answered" ? [] : probe));
  const probes = [...new Set([...unanswered, 0])];
  const reports = await report(probes, unanswered.length > 0);
  const of = <Item>(answers: readonly NodeAnswer<Item>[], id: Id) => answers.find(({ node }) => node === id);
  const seen = ids.map((id) => ({
    id,
    name: questions.hostnameOf(id),
    needsManager: !parts.node.isManager && id !== questions.own,
    report: of(reports, id)?.items[0],
    failure: of(watching, id)?.failure ?? of(reports, id)?.failure,
  }));
  return round.probes.flatMap(({ address }, probe) => {
    const { protocol, port, container = "", size } = round;
    const outcome = outcomes[probe];
    return outcome && probes.includes(probe)
      ? { protocol, address, port, probe, outcome, isLarge: (size ?? 0) > littleData, container, nodes: seen }
      : [];
  });
}

/** Calls an RPC on the source node, expecting exactly `count` items. Throws NODE_UNREACHABLE. */
async function askSource<Body, Item>(
  { node }: TraceParts,
  source: Source,
  question: Question<Body, Item>,
  body: Body,
  count: number,
): Promise<readonly [Item, ...Item[]]> {
  const [answer] = await node.questions.collect(question, body, {
    nodes: [source.node],
    silenceMs: 2 * silenceMs,
  });
  const [first, ...rest] = answer?.items ?? [];
  if (first !== undefined && rest.length === count - 1) return [first, ...rest];
  throw new WeftError(
    "NODE_UNREACHABLE",
    `cannot send a probe on ${node.questions.hostnameOf(source.node)}: ${answer?.failure ?? "its answer is not complete"}`,
  );
}

function tally({ probes, service }: Aim, failures: number): readonly string[] {
  if (probes.length === 1) return [];
  const targets =
    service === undefined
      ? `the ${probes.length} addresses`
      : `the ${service.tasks} tasks of service ${service.name}`;
  return [`${probes.length} probes went to ${targets}, and ${failures === 0 ? "none" : failures} failed.`];
}

function failed({ cause, verdict, advice }: Failure, hops: readonly TraceHop[]): Trace {
  return {
    Reachable: false,
    Cause: cause,
    Verdict: verdict,
    Advice: advice,
    Hops: [...hops],
    OtherFindings: [],
  };
}

function noFreePort(name: string): Failure {
  return {
    cause: "no-free-port",
    verdict: `${name} has no free port for another connection to this target.`,
    advice:
      "Let its program close or reuse its connections, or widen its sysctl net.ipv4.ip_local_port_range.",
  };
}

function lostRules(node: string): Failure {
  return {
    cause: "missing-mesh-rules",
    verdict: `${node} has lost the rules that lead this port to the service's tasks.`,
    advice: `Run \`weft drift --repair\` on ${node}, and stop the program that changes this.`,
  };
}
