// A trace resolves the name, follows one probe to each backend, and then runs the checks that a single small
// packet can't replace. It stops at the first failure. What it can't check is listed as unverified.

import type { Trace, TraceHop } from "../../api/index.ts";
import { isLoopback, WeftError } from "../../core/index.ts";
import { requireFeatures } from "../../linux/facts/index.ts";
import { formatSocketAddress } from "../../network/ports/index.ts";
import { checkName } from "./check-name.ts";
import type { CheckContext, CheckResult, ServerError } from "./checks/check.ts";
import { checkHttp, statusText } from "./checks/http.ts";
import { checkLoss } from "./checks/loss.ts";
import { checkConnections, checkServers } from "./checks/servers.ts";
import { checkSize } from "./checks/size.ts";
import type { TraceDeps } from "./node/trace-deps.ts";
import { rpcTimeoutMs, type TraceSource } from "./probing/find.ts";
import { callSource, createProber, failed, worstOf } from "./probing/prober.ts";
import { attemptsRpc } from "./protocol/application-rpcs.ts";
import type { HttpOutcome } from "./protocol/evidence.ts";
import { resolveRpc, type TargetRequest, type TraceTarget } from "./protocol/rpcs.ts";
import type { Evidence, TraceFailure } from "./verdict/trace-context.ts";
import { destinationsOf, evaluateTrace, proxyReached } from "./verdict/verdict.ts";

/** A trace and the evidence it was derived from. */
export interface TraceResult {
  readonly trace: Trace;
  readonly evidence?: Evidence | undefined;
  /** Whether the probes used IPv4 for a name that also has an IPv6 address. */
  readonly alsoIpv6?: boolean | undefined;
  /** How the source resolved the destination. */
  readonly target?: TraceTarget | undefined;
  /** The containers that the probes arrived in. */
  readonly servers?: readonly TraceSource[] | undefined;
  readonly http?: HttpOutcome | undefined;
  /** When the checks began, on the monotonic clock in ms. */
  readonly requestedAt?: number | undefined;
  readonly serverError?: ServerError | undefined;
}

/**
 * Sends real probes from a container or node, and reports how far they got and why. Throws INVALID_REQUEST,
 * FEATURE_MISSING, AMBIGUOUS_ID, or NODE_UNREACHABLE if the source node doesn't respond.
 */
export async function traceConnection(
  deps: TraceDeps,
  source: TraceSource,
  request: TargetRequest,
): Promise<TraceResult> {
  if (/^(0\.0\.0\.0|[0:]*::[0:]*)$/.test(request.To))
    throw new WeftError(
      "INVALID_REQUEST",
      `cannot trace to wildcard address ${request.To}. Specify an IP address, container name or node name`,
    );
  if (request.Http !== undefined && (request.Port === undefined || request.Protocol !== "tcp"))
    throw new WeftError("INVALID_REQUEST", "an HTTP trace requires a TCP port");
  if (source.node === deps.node.nodeRpc.own) requireFeatures(deps.facts, "weft trace", "nftables trace");
  const traced = await traceFrom(deps, source, request);
  if (!traced.trace.Reachable || !traced.alsoIpv6) return traced;

  // Many clients try IPv6 first. Most fall back to IPv4 on an error, but hang if packets are dropped.
  const { trace, evidence } = await traceFrom(deps, source, { ...request, IPv6: true });
  if (trace.Reachable || (trace.Cause === "no-route" && evidence?.outcome.result === "error")) return traced;
  const hint = `IPv4 works, but ${request.To} also has an IPv6 address, which many clients try first.`;
  return evidence?.outcome.result === "error"
    ? withFindings(traced, [`${hint} Those that don't fall back to IPv4 fail: ${trace.Verdict}`])
    : withFindings({ trace, evidence }, [hint]);
}

/** Traces one address family. `isFromProxy` is set for the leg that starts at weft's own proxy. */
export async function traceFrom(
  deps: TraceDeps,
  source: TraceSource,
  request: TargetRequest,
  isFromProxy = false,
): Promise<TraceResult> {
  const { To, Port: port } = request;
  const sender = {
    node: source.node,
    container: source.container,
    port,
    protocol: port === undefined ? "icmp" : request.Protocol,
  } as const;
  const [target] = await callSource(deps, source, resolveRpc, { ...sender, to: To, isIpv6: request.IPv6 }, 1);
  const { hops, failure, suspicion, silentServer } = await checkName(deps, source, To, target);
  const Unverified = proxyWarning(request, target);
  if (failure !== undefined) {
    if (silentServer === undefined) return { target, trace: { ...failed(failure, hops), Unverified } };
    const { address, protocol } = silentServer;
    const query = {
      From: request.From,
      To: address,
      Port: 53,
      Protocol: protocol,
      IPv6: false,
      Verbose: false,
    };
    const { trace } = await traceFrom(deps, silentServer.source, query);
    const advice = trace.Reachable || trace.Cause === "not-seen" ? failure.advice : trace.Advice;
    const verdict = `${failure.verdict} ${trace.Verdict}`;
    return { target, trace: { ...failed({ ...failure, verdict, advice }, hops), Unverified } };
  }

  const prober = createProber(deps, sender, target.nodes, request.Verbose);
  const probes = await prober.trace(
    { kind: "connect" },
    target.targets.map((address) => ({ address })),
  );
  const shown =
    worstOf(probes) ?? probes.findLast(({ evidence }) => evidence.outcome.result === "closed") ?? probes[0];
  if (shown === undefined) throw new WeftError("NODE_UNREACHABLE", `${request.From} did not send any probes`);
  const ctx = { request, target, prober, probes, shown };
  const checked = (isFromProxy ? undefined : await throughProxy(deps, ctx)) ?? (await runChecks(deps, ctx));
  const { trace, evidence } = checked;
  const Hops = [...hops, ...trace.Hops];
  const diverted = trace.Reachable ? await divertedToProxy(deps, source, request, target) : undefined;
  if (diverted !== undefined) return { trace: failed(diverted, Hops), evidence };
  const result = {
    ...checked,
    trace: { ...trace, Hops, Unverified: [...Unverified, ...(trace.Unverified ?? [])] },
    target,
    alsoIpv6: target.lookup.alsoIpv6,
  };
  if (suspicion === undefined) return result;
  // A questionable address explains a failure, unless a rule blocks the connection anyway.
  return trace.Reachable || trace.Cause === "firewall" || trace.Cause === "policy"
    ? withFindings(result, [`${suspicion.verdict} ${suspicion.advice}`])
    : withFindings({ trace: failed(suspicion, Hops), evidence }, [`After that: ${trace.Verdict}`]);
}

/** Runs the checks in order, so that a cause is reported rather than its symptoms. */
async function runChecks(deps: TraceDeps, ctx: CheckContext): Promise<TraceResult> {
  // If the request fails, the connections that the servers made for it may say why, so have them watched.
  for (const { node, container = "" } of ctx.request.Http ? serversOf(ctx) : [])
    await deps.node.nodeRpc.collect(attemptsRpc, { container }, { nodes: [node], idleMs: rpcTimeoutMs });
  const requestedAt = deps.clock.monotonic();
  const checks = ctx.shown.trace.Reachable
    ? [checkServers, checkLoss, checkSize, checkHttp, checkConnections]
    : [checkLoss, checkAfterHandshake];
  const results: CheckResult[] = [];
  for (const check of checks)
    if (results.at(-1)?.failure === undefined) results.push(await check(ctx, results));

  const { trace, evidence } = results.at(-1)?.failure ?? ctx.shown;
  const all = (key: "verified" | "unverified" | "findings") => results.flatMap((result) => result[key] ?? []);
  const Timings = results.find(({ timings }) => timings)?.timings;
  const reaches = (trace.Reachable && trace.Advice === "" && serviceVerdict(ctx)) || trace.Verdict;
  const http = results.find((result) => result.http)?.http;
  const Verdict =
    trace.Reachable && http?.status ? `${reaches} It responded with ${statusText(http.status)}.` : reaches;
  const summary = { ...trace, Verdict, Verified: all("verified"), Unverified: all("unverified"), Timings };
  const result = {
    trace: summary,
    evidence,
    http,
    requestedAt,
    servers: serversOf(ctx),
    serverError: results.at(-1)?.serverError,
  };
  return withFindings(result, [...tally(ctx), ...all("findings")]);
}

/** Names a service with several tasks, rather than the task that happened to get the first probe. */
function serviceVerdict({
  request: { To, Port },
  target: { service },
  shown,
}: CheckContext): string | undefined {
  if (service === undefined || service.tasks < 2) return undefined;
  const { container, nodes, protocol } = shown.evidence;
  const target =
    Port === undefined ? `${To} (ping)` : `${To.includes(":") ? `[${To}]` : To}:${Port}/${protocol}`;
  return `${container || nodes[0]?.name} can reach service ${service.name} (${service.tasks} tasks) at ${target}.`;
}

function serversOf({ probes }: CheckContext): readonly TraceSource[] {
  const receivers = probes.flatMap(({ evidence }) => destinationsOf(evidence).receiver ?? []);
  const byName = new Map(
    receivers.map(({ container, node }) => [`${container}@${node.id}`, { container, node: node.id }]),
  );
  return [...byName.values()].filter(({ container }) => container !== "");
}

/** If only the handshake worked, traces the packets that follow it. */
async function checkAfterHandshake({ prober, shown: { evidence } }: CheckContext): Promise<CheckResult> {
  if (evidence.outcome.result !== "stalled" && evidence.outcome.result !== "reset") return {};
  const failure = worstOf(await prober.trace({ kind: "established" }, [{ address: evidence.address }]));
  return failure?.trace.Cause === "firewall" ? { failure } : {};
}

/** weft's proxy accepts connections before dialing its backend, so the trace continues from the proxy. */
async function throughProxy(deps: TraceDeps, ctx: CheckContext): Promise<TraceResult | undefined> {
  const { request, prober, shown } = ctx;
  const wasReset = shown.trace.Cause === "not-accepting" && shown.evidence.outcome.result === "reset";
  const proxy = shown.trace.Reachable || wasReset ? proxyReached(shown.evidence) : undefined;
  if (proxy === undefined) return undefined;
  // The backend address is untrusted, so probe it only from the node that reported it.
  const { id: node, name } = proxy.node;
  const [onward, [idle]] = await Promise.all([
    traceFrom(deps, { node }, { ...request, To: proxy.address, Port: proxy.port, Http: undefined }, true),
    prober.send({ kind: "hold" }, [{ address: shown.evidence.address }]),
  ]);
  const Text = `weft's proxy connects to ${formatSocketAddress(proxy.address, proxy.port)}`;
  const hop: TraceHop = { Node: name, Namespace: name, Direction: "forward", Step: "proxy", Text, Rules: [] };
  const toProxy = shown.trace.Hops.filter(
    ({ Direction, Step }) => Direction === "forward" && Step !== "lost",
  );
  const Hops = [...toProxy, hop, ...onward.trace.Hops];
  if (!onward.trace.Reachable) return { ...onward, trace: { ...onward.trace, Hops } };

  // The host can reach the backend, but that doesn't prove that the proxy served this client.
  if (idle?.result === "reset") {
    const evidence = { ...shown.evidence, outcome: idle };
    return { evidence, trace: evaluateTrace(evidence, request.Verbose) };
  }
  const direct = await runChecks(deps, { ...ctx, target: { ...ctx.target, service: undefined } }); // the proxy is one server
  if (!direct.trace.Reachable) return { ...direct, servers: onward.servers };
  const Verdict = `The probe reaches weft's proxy, and ${onward.trace.Verdict}`;
  const Unverified = [...new Set([direct, onward].flatMap(({ trace }) => trace.Unverified ?? []))];
  return withFindings(
    { ...onward, trace: { ...direct.trace, Verdict, Hops, Unverified } },
    onward.trace.OtherFindings,
  );
}

/** Clients disagree on which proxy variables they honor, so the trace can't follow them. */
function proxyWarning({ From, To, Http }: TargetRequest, { proxies }: TraceTarget): string[] {
  const proxy = proxies.find(({ scheme }) => !Http || Http.TLS === (scheme === "https"));
  if (proxy === undefined) return [];
  return [
    `${From} sets ${proxy.scheme}_proxy, so most HTTP clients send these requests to ${proxy.address} instead. This trace tested only the direct connection. To bypass the proxy, add ${To} to no_proxy.`,
  ];
}

/** An HTTP proxy outside the source's networks can't resolve the name of a container or service. */
async function divertedToProxy(
  deps: TraceDeps,
  source: TraceSource,
  { From, To, Http }: TargetRequest,
  { proxies, lookup }: TraceTarget,
): Promise<TraceFailure | undefined> {
  const proxy = proxies.find(({ scheme }) => Http?.TLS === (scheme === "https"));
  if (proxy === undefined || lookup.result !== "records") return undefined;
  const to = proxy.address.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
  const [found] = await callSource(
    deps,
    source,
    resolveRpc,
    { ...source, protocol: "icmp", to, isIpv6: false },
    1,
  );
  if (found.lookup.result === "records" || found.lookup.addresses.some(isLoopback)) return undefined;
  return {
    cause: "http",
    verdict: `${From} can reach ${To} directly, but it sets ${proxy.scheme}_proxy, so most HTTP clients send this request to ${proxy.address} instead. A proxy outside the network cannot reach ${To}.`,
    advice: `Add ${To} to no_proxy and NO_PROXY in the environment of ${From}.`,
  };
}

export function withFindings(result: TraceResult, findings: readonly string[]): TraceResult {
  return {
    ...result,
    trace: { ...result.trace, OtherFindings: [...findings, ...result.trace.OtherFindings] },
  };
}

/** Says how many of several probes failed. */
function tally({ probes, target: { service } }: CheckContext): readonly string[] {
  const failures = probes.filter(({ trace }) => !trace.Reachable).length;
  const targets = service ? `the ${service.tasks} tasks of service ${service.name}` : "different addresses";
  return failures === 0 || probes.length === 1
    ? []
    : [`Sent ${probes.length} probes to ${targets}; ${failures} failed.`];
}
