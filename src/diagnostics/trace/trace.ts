import type { Trace, TraceHop, TraceRequest } from "../../api/index.ts";
import type { NodeMethod, NodeResponse } from "../../cluster/index.ts";
import { type Id, newId, WeftError } from "../../core/index.ts";
import { requireFeatures } from "../../linux/facts/index.ts";
import { formatSocketAddress } from "../../network/ports/index.ts";
import { checkTarget, findNameOwner, findSource, rpcTimeoutMs, type TraceSource } from "./find.ts";
import type { TraceDeps } from "./node/trace-deps.ts";
import { type ProbeRound, probeRpc, reportRpc, resolveRpc, type TraceTarget, watchRpc } from "./rpcs.ts";
import { explainUnresolved, nameHops } from "./verdict/names.ts";
import type { Evidence, TraceFailure } from "./verdict/trace-context.ts";
import { evaluateTrace, packetSent, proxyReached } from "./verdict/verdict.ts";

/** A trace and the evidence it was derived from. */
export interface TraceResult {
  readonly trace: Trace;
  readonly evidence?: Evidence | undefined;
  /** Whether the probes used IPv4 for a name that also has an IPv6 address. */
  readonly alsoIpv6?: boolean | undefined;
}

/**
 * Sends real probes from a container or node, and reports how far they got and why. Throws INVALID_REQUEST,
 * FEATURE_MISSING, NODE_UNREACHABLE if the source node doesn't respond, or any {@link findSource} error.
 */
export async function traceConnection(deps: TraceDeps, request: TraceRequest): Promise<TraceResult> {
  if (/^(0\.0\.0\.0|[0:]*::[0:]*)$/.test(request.To))
    throw new WeftError(
      "INVALID_REQUEST",
      `cannot trace to wildcard address ${request.To}. Specify an IP address, container name or node name`,
    );
  const source = await findSource(deps, request.From);
  if (source.node === deps.node.nodeRpc.own) requireFeatures(deps.facts, "weft trace", "nftables trace");
  const traced = await traceAllPackets(deps, source, request);
  if (traced.trace.Reachable && traced.alsoIpv6) {
    // Many clients try IPv6 first. They fall back to IPv4 on an error, but hang if packets are dropped.
    const { trace, evidence } = await traceAllPackets(deps, source, { ...request, IPv6: true });
    const hint = `IPv4 works, but ${request.To} also has an IPv6 address, which many clients try first.`;
    if (!trace.Reachable && evidence?.outcome.result !== "error")
      return { evidence, trace: { ...trace, OtherFindings: [hint, ...trace.OtherFindings] } };
  }

  // The proxy accepts connections before dialing its backend, so continue the trace from the proxy.
  const proxy = traced.trace.Reachable && traced.evidence ? proxyReached(traced.evidence) : undefined;
  if (proxy === undefined) return traced;
  // The backend address is untrusted, so probe it only from the node that reported it.
  const { id: node, name } = proxy.node;
  const onward = await traceFrom(
    deps,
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
const smallPacketBytes = 99;

/** Traces a small probe. Then, if needed, traces data sent after the handshake and large packets. */
async function traceAllPackets(
  deps: TraceDeps,
  source: TraceSource,
  request: TraceRequest,
): Promise<TraceResult> {
  const small = await traceFrom(deps, source, request, undefined);
  const result = small.evidence?.outcome.result;
  if (result === "stalled") {
    const later = await traceFrom(deps, source, request, smallPacketBytes);
    return later.trace.Reachable ? small : later;
  }
  if (!small.trace.Reachable || result === "closed" || request.Size === undefined) return small;
  const large = await traceFrom(deps, source, request, request.Size);
  const sent =
    large.trace.Reachable && request.Port !== undefined && large.evidence && packetSent(large.evidence);
  if (!sent) return large;
  // We can't control the size of the server's reply, so test the return path with a large ping.
  const { Port: _, ...ping } = { ...request, To: sent.destination };
  const echo = await traceFrom(deps, source, ping, sent.length);
  if (echo.trace.Reachable) return large;
  if ((await traceFrom(deps, source, ping, undefined)).trace.Reachable) return echo;
  const hint = `Large replies were not tested because ${sent.destination} does not respond to ping.`;
  return { ...large, trace: { ...large.trace, OtherFindings: [...large.trace.OtherFindings, hint] } };
}

/** Resolves the target, sends one round of probes, and returns the trace of the worst result. */
async function traceFrom(
  deps: TraceDeps,
  source: TraceSource,
  request: TraceRequest,
  size: number | undefined,
): Promise<TraceResult> {
  const { To, Port: port, Verbose } = request;
  const { container } = source;
  const sender = { container, port, protocol: port === undefined ? "icmp" : request.Protocol } as const;
  const node = deps.node.nodeRpc.hostnameOf(source.node);
  const origin = {
    name: container ?? node,
    node,
    isHost: container === undefined,
    isTask: /\.[0-9a-f]{12}$/.test(container ?? ""),
  };

  const [target] = await callSource(deps, source, resolveRpc, { ...sender, to: To, isIpv6: request.IPv6 }, 1);
  await checkTarget(deps, To, target.lookup.addresses);
  const names = nameHops(origin, To, target);
  if (target.probes.length === 0)
    return {
      trace: failed(explainUnresolved(origin, To, target, await findNameOwner(deps, source, To)), names),
    };
  if (target.hasNoFreePort) return { trace: failed(noFreePort(origin.name), names) };

  const round = { ...sender, id: newId(deps.random), node: source.node, probes: target.probes, size };
  const results = (await runRound(deps, round, target, Verbose)).map((evidence) => ({
    evidence,
    trace: evaluateTrace(evidence, Verbose),
  }));
  const failures = results.filter(({ trace }) => !trace.Reachable);
  const { trace, evidence } =
    failures.find((one) => one.trace.Cause !== "not-seen") ?? failures[0] ?? (results[0] as TraceResult); // never empty
  return {
    evidence,
    alsoIpv6: target.lookup.alsoIpv6,
    trace: {
      ...trace,
      Hops: [...names, ...trace.Hops],
      OtherFindings: [...tally(target, failures.length), ...trace.OtherFindings],
    },
  };
}

/** Sends and traces one round of probes. Returns evidence for the first probe and each failed one. */
async function runRound(
  deps: TraceDeps,
  round: ProbeRound,
  target: TraceTarget,
  isVerbose: boolean,
): Promise<readonly Evidence[]> {
  const { nodeRpc } = deps.node;
  const ids = [...new Set([round.node, ...target.nodes])];
  const watching = await nodeRpc.collect(watchRpc, round, { nodes: ids, idleMs: rpcTimeoutMs });
  const nodes = watching.flatMap(({ node, failure }) => (failure === undefined ? node : []));
  const report = (probes: number[], hasFailed: boolean) =>
    nodeRpc.collect(
      reportRpc,
      { id: round.id, probes, isVerbose, hasFailed },
      { nodes, idleMs: rpcTimeoutMs },
    );
  const outcomes = await callSource(deps, round, probeRpc, round, round.probes.length).catch(
    async (error: unknown) => {
      await report([], false); // stops tracing
      throw error;
    },
  );
  const unanswered = outcomes.flatMap(({ result }, probe) => (result === "answered" ? [] : probe));
  const probes = [...new Set([...unanswered, 0])];
  const reports = await report(probes, unanswered.length > 0);
  const of = <Item>(responses: readonly NodeResponse<Item>[], id: Id) =>
    responses.find(({ node }) => node === id);
  const seen = ids.map((id) => ({
    id,
    name: nodeRpc.hostnameOf(id),
    needsManager: !deps.node.isManager && id !== nodeRpc.own,
    report: of(reports, id)?.items[0],
    failure: of(watching, id)?.failure ?? of(reports, id)?.failure,
  }));
  return round.probes.flatMap(({ address }, probe) => {
    const { protocol, port, container = "", size } = round;
    const outcome = outcomes[probe];
    return outcome && probes.includes(probe)
      ? {
          protocol,
          address,
          port,
          probe,
          outcome,
          isLarge: (size ?? 0) > smallPacketBytes,
          container,
          nodes: seen,
        }
      : [];
  });
}

/** Calls an RPC on the source node, expecting exactly `count` items. Throws NODE_UNREACHABLE. */
async function callSource<Body, Item>(
  { node }: TraceDeps,
  source: TraceSource,
  rpc: NodeMethod<Body, Item>,
  body: Body,
  count: number,
): Promise<readonly [Item, ...Item[]]> {
  const [response] = await node.nodeRpc.collect(rpc, body, {
    nodes: [source.node],
    idleMs: 2 * rpcTimeoutMs,
  });
  const [first, ...rest] = response?.items ?? [];
  if (first !== undefined && rest.length === count - 1) return [first, ...rest];
  throw new WeftError(
    "NODE_UNREACHABLE",
    `cannot send a probe from ${node.nodeRpc.hostnameOf(source.node)}: ${response?.failure ?? "incomplete response"}`,
  );
}

function tally({ probes, service }: TraceTarget, failures: number): readonly string[] {
  if (probes.length === 1) return [];
  const sentTo = (targets: string) => [
    `Sent ${probes.length} probes to ${targets}; ${failures === 0 ? "none" : failures} failed.`,
  ];
  if (service === undefined) return sentTo(`the ${probes.length} addresses`);
  if (service.prefersLocal) return sentTo(`service ${service.name}, which prefers tasks on the same node`);
  return sentTo(`the ${service.tasks} tasks of service ${service.name}`);
}

function failed({ cause, verdict, advice }: TraceFailure, hops: readonly TraceHop[]): Trace {
  return {
    Reachable: false,
    Cause: cause,
    Verdict: verdict,
    Advice: advice,
    Hops: [...hops],
    OtherFindings: [],
  };
}

function noFreePort(name: string): TraceFailure {
  return {
    cause: "no-free-port",
    verdict: `${name} has run out of ephemeral ports for this destination.`,
    advice:
      "Close or reuse connections in the application, or widen the net.ipv4.ip_local_port_range sysctl.",
  };
}

function lostRules(node: string): TraceFailure {
  return {
    cause: "missing-mesh-rules",
    verdict: `${node} is missing the rules that forward this port to the service's tasks.`,
    advice: `Run \`weft drift --repair\` on ${node}, and stop the process that changed the configuration.`,
  };
}
