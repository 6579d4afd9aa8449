import { z } from "zod";
import {
  ContainerStats,
  NodeContainers,
  NodeEngines,
  NodeFindings,
  NodePing,
  NodeStats,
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
    description: "Only the packets from and to this port.",
  });

/** Observability and troubleshooting routes. */
export const explainRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/trace",
    operation: "trace",
    summary: "Sends a real probe, and returns its hops and why it got no answer.",
    body: TraceRequest,
    response: { kind: "json", status: 200, schema: Trace },
    run: ({ explain }, { body }) => explain.trace(body),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}/capture",
    operation: "capture",
    summary: "Streams a sandbox's packets as a pcapng file, until the sandbox ends.",
    query: z.strictObject({ port: Port }),
    response: { kind: "bytes", contentType: "application/x-pcapng" },
    notMeasured: true,
    run: ({ explain }, { reference, query, signal }) => explain.capture(reference, { ...query, signal }),
  }),
  route({
    method: "GET",
    path: "/v1/stats",
    operation: "stats",
    summary: "Lists the counters of this host's running containers.",
    response: { kind: "list", item: ContainerStats },
    run: ({ explain }) => explain.stats(),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/ping",
    operation: "pingNodes",
    summary: "Lets the nodes probe each other now. A worker lists only its own probes.",
    response: { kind: "list", item: NodePing },
    run: ({ explain }) => explain.pingNodes(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/doctor",
    operation: "clusterDoctor",
    summary: "Checks every node.",
    response: { kind: "list", item: NodeFindings },
    run: ({ explain }) => explain.clusterDoctor(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/engines",
    operation: "clusterEngines",
    summary: "Lists the engines of every node.",
    response: { kind: "list", item: NodeEngines },
    run: ({ explain }) => explain.clusterEngines(),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/containers",
    operation: "clusterContainers",
    summary: "Lists the sandboxes of every node.",
    query: z.strictObject({ all: flag("Lists stopped sandboxes too."), filters: FiltersParam }),
    response: { kind: "list", item: NodeContainers },
    run: ({ explain }, { query: { all, filters } }) => explain.clusterContainers(filters, { all }),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/stats",
    operation: "clusterStats",
    summary: "Lists the counters of the running containers of every node.",
    response: { kind: "list", item: NodeStats },
    run: ({ explain }) => explain.clusterStats(),
  }),
];
