import { z } from "zod";
import {
  Capacity,
  ContainerStats,
  InboundTraceProgress,
  InboundTraceRequest,
  NodeBundle,
  NodeCapacity,
  NodeContainers,
  NodeDiskUsers,
  NodeEngines,
  NodeFindings,
  NodePing,
  NodePruned,
  NodeStats,
  Problem,
  Trace,
  TraceRequest,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, flag, route } from "../route.ts";

const Port = z
  .string()
  .regex(/^[1-9]\d{0,4}$/, "expected a port")
  .transform(Number)
  .refine((port) => port <= 65_535, "expected a port")
  .optional()
  .meta({
    type: "integer",
    minimum: 1,
    maximum: 65_535,
    description: "Only capture packets to or from this port.",
  });

/** Observability and troubleshooting routes. */
export const explainRoutes: readonly AnyRoute[] = [
  route({
    method: "GET",
    path: "/v1/problems",
    operation: "problems",
    summary:
      "Lists known problems, worst first: of the whole cluster if this is a manager, or else of this host.",
    response: { kind: "list", item: Problem },
    run: ({ explain }) => explain.problems(),
  }),
  route({
    method: "POST",
    path: "/v1/trace",
    operation: "trace",
    summary: "Sends a probe packet and returns its path, with a diagnosis if there is no reply.",
    body: TraceRequest,
    response: { kind: "json", status: 200, schema: Trace },
    run: ({ explain }, { body }) => explain.trace(body),
  }),
  route({
    method: "POST",
    path: "/v1/trace/inbound",
    operation: "traceInbound",
    summary:
      "Waits for a client outside the cluster to connect to a port, and returns its path and a diagnosis.",
    body: InboundTraceRequest,
    response: { kind: "lines", item: InboundTraceProgress },
    notMeasured: true,
    run: ({ explain }, { body, signal }) => explain.traceInbound(body, signal),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}/capture",
    operation: "capture",
    summary: "Streams a packet capture in pcapng format until the container stops.",
    query: z.strictObject({ port: Port }),
    response: { kind: "bytes", contentType: "application/x-pcapng" },
    notMeasured: true,
    sensitive: true,
    run: ({ explain }, { reference, query, signal }) => explain.capture(reference, { ...query, signal }),
  }),
  route({
    method: "GET",
    path: "/v1/stats",
    operation: "stats",
    summary: "Returns statistics for running containers on this host.",
    response: { kind: "list", item: ContainerStats },
    run: ({ explain }) => explain.stats(),
  }),
  route({
    method: "GET",
    path: "/v1/capacity",
    operation: "capacity",
    summary: "Returns this host's memory and disk usage.",
    response: { kind: "json", status: 200, schema: Capacity },
    run: ({ host }) => host.capacity(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/capacity",
    operation: "clusterCapacity",
    summary: "Returns the memory and disk usage of all nodes.",
    response: { kind: "list", item: NodeCapacity },
    run: ({ explain }) => explain.clusterCapacity(),
  }),
  route({
    method: "GET",
    path: "/v1/system/df",
    operation: "diskUsage",
    summary:
      "Lists what uses disk space, largest first: on all nodes if this is a manager, or else on this host.",
    response: { kind: "list", item: NodeDiskUsers },
    run: ({ disk }) => disk.diskUsage(),
  }),
  route({
    method: "POST",
    path: "/v1/system/prune",
    operation: "prune",
    summary:
      "Removes the services' images that no task or rollback needs: on all nodes if this is a manager, or else on this host.",
    response: { kind: "list", item: NodePruned },
    run: ({ disk }) => disk.prune(),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/ping",
    operation: "pingNodes",
    summary: "Tests connectivity between nodes. A worker returns only its own results.",
    response: { kind: "list", item: NodePing },
    run: ({ explain }) => explain.pingNodes(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/doctor",
    operation: "clusterDoctor",
    summary: "Runs diagnostics on all nodes.",
    response: { kind: "list", item: NodeFindings },
    run: ({ explain }) => explain.clusterDoctor(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/bundle",
    operation: "clusterBundle",
    summary: "Collects support bundle data from all nodes. A worker returns only its own.",
    response: { kind: "list", item: NodeBundle },
    run: ({ explain }) => explain.clusterBundle(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/engines",
    operation: "clusterEngines",
    summary: "Lists container engines on all nodes.",
    response: { kind: "list", item: NodeEngines },
    run: ({ explain }) => explain.clusterEngines(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/containers",
    operation: "clusterContainers",
    summary: "Lists containers on all nodes.",
    query: z.strictObject({ all: flag("Include stopped containers."), filters: FiltersParam }),
    response: { kind: "list", item: NodeContainers },
    run: ({ explain }, { query: { all, filters } }) => explain.clusterContainers(filters, { all }),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/stats",
    operation: "clusterStats",
    summary: "Returns statistics for running containers on all nodes.",
    response: { kind: "list", item: NodeStats },
    run: ({ explain }) => explain.clusterStats(),
  }),
];
