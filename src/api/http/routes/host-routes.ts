import { z } from "zod";
import {
  DriftItem,
  Event,
  Finding,
  Info,
  Plan,
  PlanRequest,
  RepairReport,
  Version,
} from "../../schema/index.ts";
import { type AnyRoute, dryRunRoute, FiltersParam, route } from "../route.ts";

/** Content type of the Prometheus text exposition format. */
export const metricsType = "text/plain; version=0.0.4; charset=utf-8";

const EventParameters = z.strictObject({
  since: z.string().optional().meta({
    description:
      "Returns the events after this time, or after the event with this Id. A time is RFC 3339, seconds since 1970, or a duration before now, such as 10m. Default: only new events.",
  }),
  until: z.string().optional().meta({ description: "The time at which the stream ends." }),
  filters: FiltersParam,
});

export const hostRoutes: readonly AnyRoute[] = [
  route({
    method: "GET",
    path: "/v1/_ping",
    operation: "ping",
    summary: "Answers OK.",
    response: { kind: "text", contentType: "text/plain; charset=utf-8" },
    run: () => "OK",
  }),
  route({
    method: "GET",
    path: "/v1/version",
    operation: "version",
    summary: "Returns the versions of the daemon and its host.",
    response: { kind: "json", status: 200, schema: Version },
    notMeasured: true,
    run: ({ host }) => host.version(),
  }),
  route({
    method: "GET",
    path: "/v1/info",
    operation: "info",
    summary: "Returns key figures of the daemon and its host.",
    response: { kind: "json", status: 200, schema: Info },
    notMeasured: true,
    run: ({ host }) => host.info(),
  }),
  route({
    method: "GET",
    path: "/v1/drift",
    operation: "drift",
    summary: "Lists the differences between the host and the state that weft wants.",
    response: { kind: "list", item: DriftItem },
    run: ({ host }) => host.drift(),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/repair",
    operation: "repair",
    summary: "Repairs the differences between the host and the state that weft wants.",
    response: { kind: "json", status: 200, schema: RepairReport },
    run: ({ host }) => host.repair(),
  }),
  route({
    method: "GET",
    path: "/v1/doctor",
    operation: "doctor",
    summary: "Checks what this kernel and host offer, and says what is missing and what to do about it.",
    response: { kind: "list", item: Finding },
    run: ({ host }) => host.doctor(),
  }),
  route({
    method: "POST",
    path: "/v1/plan",
    operation: "plan",
    summary: "Returns what a request would change in the kernel, without changing anything.",
    body: PlanRequest,
    response: { kind: "json", status: 200, schema: Plan },
    run: ({ host }, { body }) => host.plan(body),
  }),
  route({
    method: "GET",
    path: "/v1/events",
    operation: "events",
    summary:
      "Streams events as they happen, on a manager those of the whole cluster. To resume, pass the last event's Id as `since`.",
    query: EventParameters,
    response: { kind: "lines", item: Event },
    run: ({ explain }, { query, signal }) => explain.events({ ...query, signal }),
  }),
  route({
    method: "GET",
    path: "/v1/store/backup",
    operation: "backup",
    summary: "Returns a consistent copy of the store.",
    response: { kind: "bytes", contentType: "application/octet-stream" },
    run: ({ host }, { signal }) => host.backup(signal),
  }),
  route({
    method: "GET",
    path: "/metrics",
    operation: "metrics",
    summary: "Returns metrics in Prometheus' text format.",
    response: { kind: "text", contentType: metricsType },
    run: ({ host }) => host.metrics(),
  }),
];
