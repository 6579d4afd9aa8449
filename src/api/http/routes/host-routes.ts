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
      "Return events after this time or event ID. Times can be RFC 3339, Unix timestamps, or relative, such as 10m. Default: only new events.",
  }),
  until: z.string().optional().meta({ description: "Stream events until this time." }),
  filters: FiltersParam,
});

export const hostRoutes: readonly AnyRoute[] = [
  route({
    method: "GET",
    path: "/v1/_ping",
    operation: "ping",
    summary: "Returns OK if the daemon is running.",
    response: { kind: "text", contentType: "text/plain; charset=utf-8" },
    run: () => "OK",
  }),
  route({
    method: "GET",
    path: "/v1/version",
    operation: "version",
    summary: "Returns daemon and host version information.",
    response: { kind: "json", status: 200, schema: Version },
    notMeasured: true,
    run: ({ host }) => host.version(),
  }),
  route({
    method: "GET",
    path: "/v1/info",
    operation: "info",
    summary: "Returns summary information about the daemon and host.",
    response: { kind: "json", status: 200, schema: Info },
    notMeasured: true,
    run: ({ host }) => host.info(),
  }),
  route({
    method: "GET",
    path: "/v1/drift",
    operation: "drift",
    summary: "Lists differences between the host's actual and desired state.",
    response: { kind: "list", item: DriftItem },
    run: ({ host }) => host.drift(),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/repair",
    operation: "repair",
    summary: "Restores the host to its desired state.",
    response: { kind: "json", status: 200, schema: RepairReport },
    run: ({ host }) => host.repair(),
  }),
  route({
    method: "GET",
    path: "/v1/doctor",
    operation: "doctor",
    summary: "Checks the kernel and host for missing features and suggests fixes.",
    response: { kind: "list", item: Finding },
    run: ({ host }) => host.doctor(),
  }),
  route({
    method: "POST",
    path: "/v1/plan",
    operation: "plan",
    summary: "Performs a dry run of a request and returns the kernel changes it would make.",
    body: PlanRequest,
    response: { kind: "json", status: 200, schema: Plan },
    run: ({ host }, { body }) => host.plan(body),
  }),
  route({
    method: "GET",
    path: "/v1/events",
    operation: "events",
    summary:
      "Streams events in real time. Managers return events for the whole cluster. To resume, pass the last event ID as `since`.",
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
    sensitive: true,
    run: ({ host }, { signal }) => host.backup(signal),
  }),
  route({
    method: "GET",
    path: "/metrics",
    operation: "metrics",
    summary: "Returns metrics in the Prometheus text format.",
    response: { kind: "text", contentType: metricsType },
    run: ({ host }) => host.metrics(),
  }),
];
