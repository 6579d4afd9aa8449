// A trace resolves the name, follows one probe to each backend, and then runs the checks that a single small
// packet can't replace. It stops at the first failure. What it can't check is listed as unverified.

import { defineFindings, type Finding, type TraceHop } from "../../api/index.ts";
import { isLoopback, WeftError } from "../../core/index.ts";
import { requireFeatures } from "../../linux/facts/index.ts";
import { formatSocketAddress } from "../../network/ports/index.ts";
import { checkName } from "./check-name.ts";
import type { CheckContext, CheckResult, ServerError } from "./checks/check.ts";
import { checkHttp, statusText } from "./checks/http.ts";
import { checkLoss } from "./checks/loss.ts";
import { checkConnections, checkServers } from "./checks/servers.ts";
import { checkSize } from "./checks/size.ts";
import {
  aside,
  causeOf,
  type Diagnosis,
  diagnosisOf,
  failureFinding,
  followedBy,
  precededBy,
} from "./diagnosis.ts";
import type { TraceDeps } from "./node/trace-deps.ts";
import { rpcTimeoutMs, type TraceSource } from "./probing/find.ts";
import { callSource, createProber, worstOf } from "./probing/prober.ts";
import { attemptsRpc } from "./protocol/application-rpcs.ts";
import type { HttpOutcome } from "./protocol/evidence.ts";
import { resolveRpc, type TargetRequest, type TraceTarget } from "./protocol/rpcs.ts";
import { rank, render, verdictOf } from "./report.ts";
import { destinationsOf, evaluateTrace, proxyReached } from "./verdict/verdict.ts";

const finding = defineFindings({
  "trace/service-reachable": (a: { client: string; service: string; tasks: number; target: string }) => [
    "ok",
    `${a.client} can reach service ${a.service} (${a.tasks} tasks) at ${a.target}.`,
  ],
  "trace/responded": (a: { status: number }) => ["ok", `It responded with ${statusText(a.status)}.`],
  "trace/through-proxy": () => ["ok", "The probe reaches weft's proxy."],
  "trace/silent-dns-server": (a: { message: string; advice: string }) => ["note", a.message, a.advice],
  "trace/also-ipv6": (a: { name: string; error: string | undefined }) => [
    "warning",
    `IPv4 works, but ${a.name} also has an IPv6 address, which many clients try first.${a.error ? ` Those that don't fall back to IPv4 fail: ${a.error}` : ""}`,
  ],
  "trace/http/diverted": (a: { client: string; to: string; scheme: string; address: string }) => [
    "problem",
    `${a.client} can reach ${a.to} directly, but it sets ${a.scheme}_proxy, so most HTTP clients send this request to ${a.address} instead. A proxy outside the network cannot reach ${a.to}.`,
    `Add ${a.to} to no_proxy and NO_PROXY in the environment of ${a.client}.`,
  ],
});

/** The diagnosis of one connection, and what later steps need to know about it. */
export interface TraceResult extends Diagnosis {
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
  if (causeOf(traced) || !traced.alsoIpv6) return traced;

  // Many clients try IPv6 first. Most fall back to IPv4 on an error, but hang if packets are dropped.
  const ipv6 = await traceFrom(deps, source, { ...request, IPv6: true });
  const [cause, isError] = [causeOf(ipv6), ipv6.evidence?.outcome.result === "error"];
  if (cause === undefined || (cause === "no-route" && isError)) return traced;
  const error = isError ? verdictOf(ipv6) : undefined;
  return precededBy([finding("trace/also-ipv6", "", { name: request.To, error })], isError ? traced : ipv6);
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
  const unverified = proxyWarning(request, target);
  if (failure !== undefined) {
    const unresolved = { target, findings: [failureFinding(failure)], hops, unverified };
    if (silentServer === undefined) return unresolved;
    const { address, protocol } = silentServer;
    const query = {
      From: request.From,
      To: address,
      Port: 53,
      Protocol: protocol,
      IPv6: false,
      Verbose: false,
    };
    const {
      Cause = "not-seen",
      Verdict,
      Advice,
    } = render(rank([await traceFrom(deps, silentServer.source, query)]));
    const facts = { message: Verdict, advice: Cause === "not-seen" ? "" : Advice };
    return followedBy(unresolved, [finding("trace/silent-dns-server", address, facts)]);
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
  const cause = causeOf(checked);
  const path = { hops: [...hops, ...(checked.hops ?? [])], evidence: checked.evidence };
  const diverted = cause ? undefined : await divertedToProxy(deps, source, request, target);
  if (diverted !== undefined) return { ...path, findings: [diverted] };
  const result = {
    ...checked,
    ...path,
    unverified: [...unverified, ...(checked.unverified ?? [])],
    target,
    alsoIpv6: target.lookup.alsoIpv6,
  };
  if (suspicion === undefined) return result;
  // A questionable address explains a failure, unless a rule blocks the connection anyway.
  return cause === undefined || cause === "firewall" || cause === "policy"
    ? precededBy([aside(`${suspicion.verdict} ${suspicion.advice}`)], result)
    : { ...path, findings: [failureFinding(suspicion), aside(`After that: ${verdictOf(checked)}`)] };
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
  const http = results.find((result) => result.http)?.http;
  const path = diagnosisOf(trace, evidence);
  const ofService = trace.Reachable && trace.Advice === "" ? serviceReached(ctx) : undefined;
  return {
    ...path,
    findings: [
      ...[...tally(ctx), ...all("findings")].map(aside),
      ...(ofService ? [ofService, ...trace.OtherFindings.map(aside)] : path.findings),
      ...(trace.Reachable && http?.status ? [finding("trace/responded", "", { status: http.status })] : []),
    ],
    verified: all("verified"),
    unverified: all("unverified"),
    timings: results.find(({ timings }) => timings)?.timings,
    http,
    requestedAt,
    servers: serversOf(ctx),
    serverError: results.at(-1)?.serverError,
  };
}

/** Names a service with several tasks, rather than the task that happened to get the first probe. */
function serviceReached({
  request: { To, Port },
  target: { service },
  shown,
}: CheckContext): Finding | undefined {
  if (service === undefined || service.tasks < 2) return undefined;
  const { container, nodes, protocol } = shown.evidence;
  const target =
    Port === undefined ? `${To} (ping)` : `${To.includes(":") ? `[${To}]` : To}:${Port}/${protocol}`;
  const { name, tasks } = service;
  const client = container || (nodes[0]?.name ?? "");
  return finding("trace/service-reachable", name, { client, service: name, tasks, target });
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
  const hops = [...toProxy, hop, ...(onward.hops ?? [])];
  if (causeOf(onward)) return { ...onward, hops };

  // The host can reach the backend, but that doesn't prove that the proxy served this client.
  if (idle?.result === "reset") {
    const evidence = { ...shown.evidence, outcome: idle };
    return diagnosisOf(evaluateTrace(evidence, request.Verbose), evidence);
  }
  const direct = await runChecks(deps, { ...ctx, target: { ...ctx.target, service: undefined } }); // the proxy is one server
  if (causeOf(direct)) return { ...direct, servers: onward.servers };
  const { verified, timings } = direct;
  const rest = direct.findings.filter(({ Reason }) => Reason !== "trace/reachable");
  const findings = [finding("trace/through-proxy", name), ...onward.findings, ...rest];
  const unverified = [direct, onward].flatMap((one) => one.unverified ?? []);
  return { ...onward, findings, hops, verified, unverified, timings };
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
): Promise<Finding | undefined> {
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
  return finding("trace/http/diverted", To, { client: From, to: To, ...proxy });
}

/** Says how many of several probes failed. */
function tally({ probes, target: { service } }: CheckContext): readonly string[] {
  const failures = probes.filter(({ trace }) => !trace.Reachable).length;
  const targets = service ? `the ${service.tasks} tasks of service ${service.name}` : "different addresses";
  return failures === 0 || probes.length === 1
    ? []
    : [`Sent ${probes.length} probes to ${targets}; ${failures} failed.`];
}
