// Nodes that answer a trace's RPCs by replaying recorded reports.

import assert from "node:assert/strict";
import type { Problem } from "../../../src/api/index.ts";
import { systemRandom } from "../../../src/core/index.ts";
import type { TraceDeps } from "../../../src/diagnostics/trace/node/trace-deps.ts";
import type { NodeReport, ProbeOutcome } from "../../../src/diagnostics/trace/protocol/evidence.ts";
import * as rpcs from "../../../src/diagnostics/trace/protocol/rpcs.ts";
import { recordingOf } from "./recordings.ts";

export type Sent = rpcs.ProbeSpec & rpcs.Packet & { readonly count: number };

export interface Network {
  /** Returns the name of the recording that shows what happens to a probe, unless it gets through. */
  readonly loses?: (probe: Sent) => string | false;
  readonly replies?: (probe: Sent) => Partial<ProbeOutcome> | false;
  /** Edits the report of the server's node. */
  readonly edit?: (report: NodeReport) => void;
  readonly isDualStack?: boolean;
  readonly proxies?: rpcs.TraceTarget["proxies"];
  readonly tasks?: number;
  readonly problems?: readonly Problem[];
  /** Set to false if the trace may look up services, which are not simulated. */
  readonly isManager?: boolean;
  /** Returns the items of another RPC's response. */
  readonly answers?: (rpc: unknown) => readonly unknown[] | undefined;
}

/** Returns the dependencies of a trace from container `a` on node1, and logs of what the trace does. */
export function simulate(network: Network) {
  const healthy = (isIpv6: boolean) => recordingOf(isIpv6 ? "a b:7777 -6" : "a b:7777");
  const { nodes } = healthy(false);
  const sent: Sent[] = [];
  /** The lookup that starts each leg of the trace, as `NODE to TARGET`. */
  const legs: string[] = [];
  let driftChecks = 0;
  let now = 0;
  const announced: string[] = [];
  const send = (spec: rpcs.ProbeSpec, packet: rpcs.Packet) => {
    const probe = { ...spec, ...packet, count: sent.length };
    sent.push(probe);
    const name = network.loses?.(probe);
    const recording = name ? recordingOf(name) : healthy(packet.address.includes(":"));
    return { ...recording, outcome: { ...recording.outcome, ...network.replies?.(probe) } };
  };
  let round: ReturnType<typeof send>[] = [];
  const reportOf = (node: number) => {
    const reports = round.map((one) => one.nodes[node]?.report ?? assert.fail());
    const merged = structuredClone(
      reports[
        Math.max(
          0,
          round.findIndex(({ outcome }) => outcome.result !== "replied"),
        )
      ] ?? assert.fail(),
    );
    for (const [at, ns] of merged.namespaces.entries())
      ns.traceEvents = reports.flatMap(({ namespaces }, probe) =>
        (namespaces[at]?.traceEvents ?? [])
          .filter((event) => event.probe === round[probe]?.probe)
          .map((event) => ({ ...event, probe })),
      );
    if (node === 1) network.edit?.(merged);
    return merged;
  };
  const itemsOf = (
    rpc: unknown,
    body: rpcs.ProbeRound & { packets: rpcs.Packet[]; isIpv6: boolean; to: string },
    node: number,
  ) => {
    if (rpc === rpcs.announceRpc || rpc === rpcs.watchRpc) announced.push(body.id);
    if (rpc === rpcs.tagRpc) return [{ probes: body.packets }];
    if (rpc === rpcs.reportRpc) return [reportOf(node)];
    if (rpc === rpcs.driftRpc) return [round.flatMap((one) => one.drift?.[one.nodes[node]?.id ?? ""] ?? [])];
    if (rpc === rpcs.probeRpc) {
      assert.equal(
        announced.filter((id) => id === body.id).length,
        nodes.length,
        "every node expects the probes",
      );
      round = body.probes.map((probe) => send(body, probe));
      return round.map(({ outcome }) => outcome);
    }
    if (rpc !== rpcs.resolveRpc) return network.answers?.(rpc) ?? [];
    const { address } = healthy(body.isIpv6);
    const lookup = { result: "records", addresses: [address], queries: [], alsoIpv6: network.isDualStack };
    const service = network.tasks && { name: "web", tasks: network.tasks };
    return [
      {
        lookup,
        service,
        lookupMs: 1,
        proxies: network.proxies ?? [],
        networks: [],
        targets: Array(network.tasks ?? 1).fill(address),
        nodes: nodes.map(({ id }) => id),
      },
    ];
  };
  const nodeRpc = {
    own: nodes[0]?.id,
    hostnameOf: (wanted: string) => nodes.find(({ id }) => id === wanted)?.name,
    collect: async (
      rpc: unknown,
      body: Parameters<typeof itemsOf>[1],
      options: { nodes: string[] | "all" },
    ) =>
      (options.nodes === "all" ? [] : options.nodes).map((node, at) => {
        if (rpc === rpcs.resolveRpc) legs.push(`${nodeRpc.hostnameOf(node)} to ${body.to}`);
        if (rpc === rpcs.driftRpc && at === 0) driftChecks++;
        return { node, hostname: nodeRpc.hostnameOf(node), items: itemsOf(rpc, body, at) };
      }),
  };
  const deps = {
    node: { nodeRpc, isManager: network.isManager ?? true, records: { all: () => new Map() } },
    controller: { sandboxes: () => [{ containerId: "a", info: () => ({}) }], services: () => [] },
    problems: async () => network.problems ?? [],
    facts: { missingFeature: () => undefined },
    random: systemRandom,
    clock: { monotonic: () => now, sleep: async (ms: number) => (now += ms) },
  } as unknown as TraceDeps; // a trace uses nothing else on the node that runs it
  return { deps, sent, legs, driftChecks: () => driftChecks };
}
