import { z } from "zod";
import {
  BundlePart,
  type BundleSources,
  bundleParts,
  Capacity,
  type CaptureQuery,
  ContainerStats,
  ContainerSummary,
  Engine,
  type Event,
  type EventQuery,
  type ExplainOperations,
  Filters,
  Finding,
  type HostOperations,
  type InboundTraceProgress,
  type InboundTraceRequest,
  type NodeList,
  type NodePing,
  type Problem,
  type Trace,
  type TraceRequest,
} from "../api/index.ts";
import { type NodeMethod, nodeListOf, nodeMethod } from "../cluster/index.ts";
import type { ContainerRegistry } from "../containers/index.ts";
import { deepEqual, WeftError } from "../core/index.ts";
import { capture } from "./capture/capture.ts";
import { clusterEvents, serveEvents } from "./events/cluster-events.ts";
import type { EventLog } from "./events/event-log.ts";
import { lossFindings } from "./probes/losses.ts";
import { serveNextPathProbes } from "./probes/next-path.ts";
import type { NodeProber } from "./probes/node-prober.ts";
import { pingNodes, servePings } from "./probes/ping-nodes.ts";
import { containerStats } from "./stats/container-stats.ts";
import type { ContainerSources } from "./trace/application/container-state.ts";
import { diagnose } from "./trace/application/diagnose.ts";
import { serveApplications } from "./trace/application/handlers.ts";
import { traceInbound } from "./trace/application/inbound.ts";
import { serveInboundTraces } from "./trace/node/inbound-watch.ts";
import { serveTraces } from "./trace/node/rpc-handlers.ts";
import type { TraceDeps } from "./trace/node/trace-deps.ts";
import { truncateSummary } from "./truncate-summary.ts";

export interface HostExplainInit extends TraceDeps, ContainerSources {
  readonly registry: ContainerRegistry;
  readonly host: Pick<HostOperations, "doctor" | "capacity" | "containers" | "container" | "logs">;
  readonly engines: () => Promise<readonly Engine[]>;
  readonly events: EventLog;
  readonly prober: NodeProber;
  readonly bundle: BundleSources;
}

const doctorRpc = nodeMethod({ name: "doctor", body: z.null(), item: Finding });
const bundleRpc = nodeMethod({ name: "bundle", body: z.null(), item: BundlePart });
const enginesRpc = nodeMethod({ name: "engines", body: z.null(), item: Engine });
const capacityRpc = nodeMethod({ name: "capacity", body: z.null(), item: Capacity });
const statsRpc = nodeMethod({ name: "stats", body: z.null(), item: ContainerStats });
const containersRpc = nodeMethod({
  name: "containers",
  body: z.object({ filters: Filters, all: z.boolean() }),
  item: ContainerSummary,
});

/** Per-node timeouts for list and doctor RPCs. */
const timeoutMs = { list: 10_000, doctor: 30_000 } as const;

/** Implements the diagnostics API for this host, and serves the matching RPCs to managers. */
export class HostExplain implements ExplainOperations {
  readonly #init: HostExplainInit;

  /** Serves RPCs until `signal` aborts. */
  constructor(init: HostExplainInit, signal: AbortSignal) {
    const { node, host, prober } = init;
    this.#init = init;
    serveTraces(init, signal);
    serveApplications(init);
    serveInboundTraces(init);
    servePings(node, prober);
    serveNextPathProbes(node, prober);
    serveEvents(init);
    node.nodeRpc.handle(doctorRpc, () => host.doctor());
    node.nodeRpc.handle(bundleRpc, async (_body, _signal, send) => {
      for await (const part of bundleParts(init.bundle)) await send(part);
      return [];
    });
    node.nodeRpc.handle(enginesRpc, () => init.engines());
    node.nodeRpc.handle(capacityRpc, async () => [await host.capacity()]);
    node.nodeRpc.handle(statsRpc, () => this.stats());
    node.nodeRpc.handle(containersRpc, ({ filters, all }) =>
      host.containers(filters, { all }).map(truncateSummary),
    );
  }

  problems(): Promise<readonly Problem[]> {
    return this.#init.problems();
  }

  trace(request: TraceRequest): Promise<Trace> {
    return diagnose(this.#init, request);
  }

  traceInbound(request: InboundTraceRequest, signal: AbortSignal): AsyncIterable<InboundTraceProgress> {
    return traceInbound(this.#init, request, signal);
  }

  capture(reference: string, query: CaptureQuery): AsyncIterable<Uint8Array> {
    const { id, name } = this.#init.registry.find(reference);
    const sandbox = this.#init.controller.sandboxes().find((one) => one.id === id);
    if (sandbox === undefined)
      throw new WeftError("CONTAINER_NOT_RUNNING", `container ${name} is not running`);
    return capture(this.#init, sandbox, query);
  }

  events(query: EventQuery): AsyncIterable<Event> {
    return this.#init.node.isManager ? clusterEvents(this.#init, query) : this.#init.events.follow(query);
  }

  stats(): Promise<readonly ContainerStats[]> {
    return containerStats(this.#init);
  }

  pingNodes(): Promise<readonly NodePing[]> {
    return pingNodes(this.#init.node);
  }

  async clusterDoctor(): Promise<readonly NodeList<Finding>[]> {
    const { node, prober } = this.#init;
    const lists = await this.#callAll(doctorRpc, null, timeoutMs.doctor);
    // Re-read packet loss findings, since other nodes may have reported theirs after the local check ran.
    const own = node.nodeRpc.hostnameOf(node.nodeRpc.own);
    const losses = lossFindings(node.records, prober.losses());
    // Each node measures a slightly different loss rate. Use one per pair, so that the findings can be merged.
    const withOwnRate = (item: Finding) =>
      item.Reason === "cluster-probes/partial-loss"
        ? (losses.find(
            ({ Reason, Args }) => Reason === item.Reason && deepEqual(Args.nodes, item.Args.nodes),
          ) ?? item)
        : item;
    return lists.map((list) =>
      list.Node === own
        ? { ...list, Items: [...list.Items.filter(({ Code }) => Code !== "cluster-probes"), ...losses] }
        : { ...list, Items: list.Items.map(withOwnRate) },
    );
  }

  /** Also works on a worker, where the calls to other nodes fail and are reported as such. */
  async clusterBundle(): Promise<readonly NodeList<BundlePart>[]> {
    const { nodeRpc } = this.#init.node;
    return (await nodeRpc.collect(bundleRpc, null, { nodes: "all", idleMs: timeoutMs.doctor })).map(
      nodeListOf,
    );
  }

  clusterEngines(): Promise<readonly NodeList<Engine>[]> {
    return this.#callAll(enginesRpc, null, timeoutMs.list);
  }

  clusterCapacity(): Promise<readonly NodeList<Capacity>[]> {
    return this.#callAll(capacityRpc, null, timeoutMs.list);
  }

  clusterStats(): Promise<readonly NodeList<ContainerStats>[]> {
    return this.#callAll(statsRpc, null, timeoutMs.list);
  }

  clusterContainers(
    filters: Filters,
    { all }: { readonly all: boolean },
  ): Promise<readonly NodeList<ContainerSummary>[]> {
    this.#init.host.containers(filters, { all }); // reject an invalid filter once, not per node
    return this.#callAll(containersRpc, { filters, all }, timeoutMs.list);
  }

  async #callAll<Body, Item>(
    rpc: NodeMethod<Body, Item>,
    body: Body,
    idleMs: number,
  ): Promise<readonly NodeList<Item>[]> {
    const { node } = this.#init;
    if (node.member !== undefined) void node.manager; // throws on a worker
    const responses = await node.nodeRpc.collect(rpc, body, { nodes: "all", idleMs });
    return responses.map(nodeListOf);
  }
}
