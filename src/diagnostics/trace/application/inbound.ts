// An inbound trace follows a real client instead of a probe. A public address may be translated before it gets
// to the cluster, so every node watches the port. The first attempts are then evaluated like probes.

import {
  defineFindings,
  type InboundTraceProgress,
  type InboundTraceRequest,
  type Trace,
} from "../../../api/index.ts";
import {
  abortOnDispose,
  addressPart,
  deepEqual,
  type Id,
  type IpAddress,
  newId,
  parseAddress,
  WeftError,
  waitUntil,
} from "../../../core/index.ts";
import { causeOf, type Diagnosis, diagnosisOf, followedBy, precededBy } from "../diagnosis.ts";
import { maxAttempts } from "../node/inbound-rules.ts";
import { nodeAddresses } from "../node/inbound-watch.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { rpcTimeoutMs } from "../probing/find.ts";
import { type InboundWatch, reportInboundRpc, watchInboundRpc } from "../protocol/inbound-rpcs.ts";
import { rank, render } from "../report.ts";
import { traceFrom } from "../trace.ts";
import {
  evaluateAttempts,
  type InboundEvidence,
  nothingReceived,
  type WatchedNode,
} from "../verdict/inbound.ts";
import type { Evidence } from "../verdict/trace-context.ts";
import { explainDeadEnd, explainServer } from "./dead-end.ts";
import { traceAndFollow } from "./follow-request.ts";

const finding = defineFindings({
  "trace/probe-continued": () => ["note", "A probe continued from there."],
  "trace/probe-failed": (a: { arrival: string }) => [
    "note",
    `${a.arrival} A probe that continued from there failed.`,
  ],
  "trace/own-request": (a: { node: string }) => ["note", `Then ${a.node} requested the URL itself.`],
  "trace/connection-only": () => [
    "ok",
    "This checked only the connection.",
    "If requests fail, give the URL instead of the port.",
  ],
});

/** How long an attempt may take to complete. It covers one retransmission. */
const settleMs = 2000;
/** How long nodes keep watching after the wait, so that their reports can be collected. */
const graceMs = 30_000;

/**
 * Waits for a client outside the cluster to connect to a port, and reports how far it got. Yields once when the
 * nodes are watching, and once with the result. Throws INVALID_ADDRESS, INVALID_REQUEST if the client is part of
 * the cluster, or NODE_UNREACHABLE if no node can watch.
 */
export async function* traceInbound(
  deps: TraceDeps,
  request: InboundTraceRequest,
  signal: AbortSignal,
): AsyncIterable<InboundTraceProgress> {
  const { Port: port, Protocol: protocol, WaitSeconds } = request;
  const client = request.Client === undefined ? undefined : outsideAddress(deps, request.Client);
  const watch = { id: newId(deps.random), client, protocol, port, timeoutMs: 1000 * WaitSeconds + graceMs };
  using finished = abortOnDispose();
  const nodes = startWatching(deps, watch, AbortSignal.any([signal, finished.signal]));
  const until = (timeoutMs: number, condition: () => boolean) =>
    waitUntil(deps.clock, { timeoutMs, intervalMs: 50, signal }, condition);
  const attempts = () => nodes().flatMap((node) => node.attempts.map((one) => ({ ...one, entry: node.id })));
  await until(rpcTimeoutMs, () => nodes().every(({ hasResponded }) => hasResponded));
  yield { Watching: requireWatchers(nodes(), port) };

  if (!(await until(1000 * WaitSeconds, () => attempts().length > 0))) {
    requireWatchers(nodes(), port);
    return yield { Trace: nothingReceived(request, nodes()) };
  }
  // Ignore later attempts, which would have less time to complete and could look like failures.
  const first = attempts().slice(0, maxAttempts);
  const latest = () =>
    first.map((one) => attempts().find((other) => deepEqual(other, { ...one, isAcked: true })) ?? one);
  await until(settleMs, () => latest().every(({ isAcked }) => isAcked));
  yield { Trace: await followAttempts(deps, request, watch.id, { attempts: latest(), nodes: nodes() }) };
}

function outsideAddress(deps: TraceDeps, text: string): IpAddress {
  const client = parseAddress(text);
  const { records } = deps.node;
  const endpoints = deps.controller.sandboxes().flatMap((sandbox) => sandbox.endpoints());
  const isInCluster =
    nodeAddresses(deps).includes(client) ||
    records.networks.some(({ id }) => records.addresses.holderOf(id, client) !== undefined) ||
    endpoints.some((one) => one.record().addresses.some(({ address }) => addressPart(address) === client));
  if (!isInCluster) return client;
  throw new WeftError(
    "INVALID_REQUEST",
    `${client} belongs to a container or node. To trace from it, use its name`,
  );
}

/** Returns the names of the nodes that are watching. Throws NODE_UNREACHABLE if there are none. */
function requireWatchers(nodes: readonly WatchedNode[], port: number): string[] {
  const names = nodes.flatMap(({ name, failure }) => (failure === undefined ? name : []));
  if (names.length > 0) return names;
  throw new WeftError(
    "NODE_UNREACHABLE",
    `cannot watch port ${port} on ${nodes[0]?.name}: ${nodes[0]?.failure}`,
  );
}

/** Makes all nodes watch until `signal` aborts. Returns a function that gives their latest state, ours first. */
function startWatching({ node }: TraceDeps, watch: InboundWatch, signal: AbortSignal) {
  const { nodeRpc, records, isManager } = node;
  const nodes = new Map<Id, WatchedNode & { readonly hasResponded: boolean }>();
  const update = (id: Id, state: Partial<WatchedNode>, hasResponded = true) =>
    nodes.set(id, { id, name: nodeRpc.hostnameOf(id), published: [], attempts: [], ...state, hasResponded });
  for (const id of [nodeRpc.own, ...records.nodes.map((one) => one.id)])
    if (isManager || id === nodeRpc.own) update(id, { failure: "no response" }, false);
    else update(id, { failure: "only a manager can watch other nodes" });

  const options = { nodes: isManager ? [...nodes.keys()] : [nodeRpc.own], idleMs: watch.timeoutMs, signal };
  const read = async () => {
    for await (const { node: id, items, isLast, failure } of nodeRpc.stream(watchInboundRpc, watch, options))
      update(id, isLast ? { failure: failure ?? "the trace expired" } : (items.at(-1) ?? {}));
  };
  void read(); // never rejects
  return () => [...nodes.values()];
}

async function followAttempts(
  deps: TraceDeps,
  request: InboundTraceRequest,
  id: Id,
  { attempts, nodes: watched }: Pick<InboundEvidence, "attempts" | "nodes">,
): Promise<Trace> {
  const { Port: port, Protocol: protocol, Verbose } = request;
  const reports = await deps.node.nodeRpc.collect(
    reportInboundRpc,
    { id, attempts, isVerbose: Verbose },
    {
      nodes: watched.flatMap((node) => (node.failure === undefined ? node.id : [])),
      idleMs: 2 * rpcTimeoutMs,
    },
  );
  const nodes = watched.map((node) => {
    const response = reports.find((one) => one.node === node.id);
    return { ...node, report: response?.items[0], failure: node.failure ?? response?.failure };
  });
  const evidence = { protocol, port, attempts, nodes };
  const result = evaluateAttempts(evidence, Verbose);
  const path = await continueFromNode(deps, result, request);
  const checked = causeOf(path) ? path : await checkRequest(deps, path, result.evidence, request);
  return { ...render(rank([checked])), Evidence: Verbose ? evidence : undefined };
}

/** Continues with a probe where the client's own packets can't be followed, and explains a dead end. */
async function continueFromNode(
  deps: TraceDeps,
  result: ReturnType<typeof evaluateAttempts>,
  { Protocol, Verbose }: InboundTraceRequest,
): Promise<Diagnosis> {
  const client = diagnosisOf(result.trace, result.evidence);
  if (result.onward === undefined)
    return followedBy(client, await explainServer(deps, client, result.evidence));
  // The address is untrusted, so probe it only from the node that reported it.
  const { node, address: To, port: Port } = result.onward;
  const probe = { From: deps.node.nodeRpc.hostnameOf(node), To, Port, Protocol, IPv6: false, Verbose };
  const probed = await traceFrom(deps, { node }, probe, true);
  if (causeOf(probed) === undefined)
    return result.trace.Reachable
      ? followedBy(client, [finding("trace/probe-continued"), ...probed.findings])
      : client;
  const toNode = result.trace.Hops.filter(({ Direction }) => Direction === "forward");
  const findings = [
    finding("trace/probe-failed", "", { arrival: result.lead }),
    ...probed.findings,
    ...(await explainDeadEnd(deps, { node }, probe, probed)),
  ];
  return { ...probed, findings, hops: [...toNode, ...(probed.hops ?? [])] };
}

/** weft doesn't read the client's request, so for a URL, the node that the client reached sends its own. */
async function checkRequest(
  deps: TraceDeps,
  path: Diagnosis,
  { address, nodes: [entry] }: Evidence,
  { To: host, Port, Protocol, Http, Verbose }: InboundTraceRequest,
): Promise<Diagnosis> {
  if (Protocol !== "tcp" || entry === undefined) return path;
  if (Http === undefined) return followedBy(path, [finding("trace/connection-only")]);
  const request = { From: entry.name, To: address, host, Port, Protocol, Http, IPv6: false, Verbose };
  const own = await traceAndFollow(deps, { node: entry.id }, request);
  const lead = [...path.findings, finding("trace/own-request", entry.name, { node: entry.name })];
  return precededBy(lead, causeOf(own) ? own : { ...own, hops: path.hops });
}
