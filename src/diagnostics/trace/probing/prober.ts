import type { Trace, TraceHop } from "../../../api/index.ts";
import type { NodeMethod, NodeResponse } from "../../../cluster/index.ts";
import { type Id, newId, WeftError } from "../../../core/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { ProbeOutcome } from "../protocol/evidence.ts";
import {
  announceRpc,
  driftRpc,
  type Packet,
  type ProbeRound,
  type ProbeSpec,
  probeRpc,
  reportRpc,
  type Sender,
  tagRpc,
  watchRpc,
} from "../protocol/rpcs.ts";
import type { Evidence, TraceFailure } from "../verdict/trace-context.ts";
import { evaluateTrace, needsDriftCheck } from "../verdict/verdict.ts";
import { rpcTimeoutMs, type TraceSource } from "./find.ts";

/** One probe's diagnosis, and the evidence it was derived from. */
export interface TracedProbe {
  readonly trace: Trace;
  readonly evidence: Evidence;
}

/** How to probe. The protocol and port default to those of the trace. */
type Method = Pick<ProbeSpec, "kind"> & Partial<ProbeSpec>;

/** Sends probes from a trace's source. Both methods return one result per packet, or throw NODE_UNREACHABLE. */
export interface Prober {
  /** Sends probes without following them, which is much faster. */
  send(method: Method, packets: readonly Packet[]): Promise<readonly ProbeOutcome[]>;
  /** Follows probes through every node. Skips the remaining rounds after one with a failure. */
  trace(method: Method, packets: readonly Packet[]): Promise<readonly TracedProbe[]>;
}

/** Keeps a node's report within the size limit for RPC responses. */
const probesPerRound = 8;
const driftTimeoutMs = 15_000;
/** Short, because a node that misses an announcement merely reports the probes as flows. */
const announceTimeoutMs = 500;

/** Creates a prober that follows packets on the source's node and on `nodes`. */
export function createProber(
  deps: TraceDeps,
  sender: Sender & TraceSource,
  nodes: readonly Id[],
  isVerbose: boolean,
): Prober {
  // The drift check is slow on a large host, so it runs at most once, and only if a diagnosis depends on it.
  let drift: Promise<Evidence["drift"]> | undefined;
  const diagnose = async (seen: Evidence): Promise<TracedProbe> => {
    if (!needsDriftCheck(seen)) return { evidence: seen, trace: evaluateTrace(seen, isVerbose) };
    drift ??= checkDrift(deps, seen);
    const evidence = { ...seen, drift: await drift };
    return { evidence, trace: evaluateTrace(evidence, isVerbose) };
  };
  return {
    async send(method, packets) {
      if (packets.length === 0) return [];
      const spec = { ...sender, ...method };
      const [{ probes }] = await callSource(deps, sender, tagRpc, { ...spec, packets: [...packets] }, 1);
      const round = { ...spec, id: newId(deps.random), probes };
      const onPath = [...new Set([sender.node, ...nodes])];
      await deps.node.nodeRpc.collect(announceRpc, round, { nodes: onPath, idleMs: announceTimeoutMs });
      return callSource(deps, sender, probeRpc, round, probes.length);
    },
    async trace(method, packets) {
      const traced: TracedProbe[] = [];
      for (let at = 0; at < packets.length && worstOf(traced) === undefined; at += probesPerRound) {
        const batch = { ...sender, ...method, packets: packets.slice(at, at + probesPerRound) };
        const [{ probes, hasNoFreePort }] = await callSource(deps, sender, tagRpc, batch, 1);
        const round = { ...sender, ...method, id: newId(deps.random), probes };
        for (const evidence of await runRound(deps, round, nodes, isVerbose))
          traced.push(hasNoFreePort ? { evidence, trace: noFreePort(evidence) } : await diagnose(evidence));
      }
      return traced;
    },
  };
}

/** Returns a failed probe, preferring one with a known cause. */
export function worstOf(probes: readonly TracedProbe[]): TracedProbe | undefined {
  const failures = probes.filter(({ trace }) => !trace.Reachable);
  return failures.find(({ trace }) => trace.Cause !== "not-seen") ?? failures[0];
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

/** Replaces a probe's diagnosis, keeping its path. */
export function withFailure({ trace, evidence }: TracedProbe, failure: TraceFailure): TracedProbe {
  return { evidence, trace: { ...failed(failure, trace.Hops), OtherFindings: trace.OtherFindings } };
}

async function runRound(
  deps: TraceDeps,
  round: ProbeRound,
  onPath: readonly Id[],
  isVerbose: boolean,
): Promise<readonly Evidence[]> {
  const { nodeRpc } = deps.node;
  const ids = [...new Set([round.node, ...onPath])];
  const watching = await nodeRpc.collect(watchRpc, round, { nodes: ids, idleMs: rpcTimeoutMs });
  const nodes = watching.flatMap(({ node, failure }) => (failure === undefined ? node : []));
  const report = (probes: number[], hasFailed: boolean) =>
    nodeRpc.collect(
      reportRpc,
      { id: round.id, probes, isVerbose, hasFailed },
      { nodes, idleMs: 2 * rpcTimeoutMs },
    );
  const outcomes = await callSource(deps, round, probeRpc, round, round.probes.length).catch(
    async (error: unknown) => {
      await report([], false); // stops tracing
      throw error;
    },
  );
  const reports = await report(
    [...outcomes.keys()],
    outcomes.some(({ result }) => result !== "replied"),
  );
  const of = <Item>(responses: readonly NodeResponse<Item>[], id: Id) =>
    responses.find(({ node }) => node === id);
  const seen = ids.map((id) => ({
    id,
    name: nodeRpc.hostnameOf(id),
    needsManager: !deps.node.isManager && id !== nodeRpc.own,
    report: of(reports, id)?.items[0],
    failure: of(watching, id)?.failure ?? of(reports, id)?.failure,
  }));
  const { kind, protocol, port, container = "" } = round;
  const shared = { kind, protocol, port, container, nodes: seen };
  return round.probes.flatMap(({ address, size }, probe) => {
    const outcome = outcomes[probe];
    return outcome ? { ...shared, address, probe, outcome, isLarge: size !== undefined } : [];
  });
}

async function checkDrift({ node }: TraceDeps, evidence: Evidence): Promise<Evidence["drift"]> {
  const nodes = evidence.nodes.flatMap(({ id, report }) => (report === undefined ? [] : id));
  const responses = await node.nodeRpc.collect(driftRpc, {}, { nodes, idleMs: driftTimeoutMs });
  return Object.fromEntries(responses.map(({ node: id, items }) => [id, items[0]]));
}

/** Calls an RPC on the source node, expecting exactly `count` items. Throws NODE_UNREACHABLE. */
export async function callSource<Body, Item>(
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

function noFreePort({ container, nodes }: Evidence): Trace {
  const verdict = `${container || nodes[0]?.name} has run out of ephemeral ports for this destination.`;
  const advice =
    "Close or reuse connections in the application, or widen the net.ipv4.ip_local_port_range sysctl.";
  return failed({ cause: "other", verdict, advice }, []);
}
