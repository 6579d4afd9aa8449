import { z } from "zod";
import {
  Container,
  ContainerConsole,
  ContainerCreate,
  ContainerProcess,
  ContainerSummary,
  Created,
  WaitResult,
} from "../../schema/index.ts";
import { type AnyRoute, dryRunRoute, FiltersParam, flag, LogTime, route, Seconds, Tail } from "../route.ts";

const StopParameters = z.strictObject({ timeout: Seconds });

const KillParameters = z.strictObject({
  signal: z.string().min(1).default("SIGKILL").meta({ description: "Signal name or number." }),
});

export const containerRoutes: readonly AnyRoute[] = [
  dryRunRoute({
    method: "POST",
    path: "/v1/containers",
    operation: "createContainer",
    summary: "Creates a container and connects it to its networks.",
    query: z.strictObject({ start: flag("Also start the container in the background.") }),
    body: ContainerCreate,
    response: { kind: "json", status: 201, schema: Created },
    run: ({ containers }, { body, query }) => containers.createContainer(body, query),
  }),
  route({
    method: "GET",
    path: "/v1/containers",
    operation: "containers",
    summary: "Lists containers, newest first.",
    query: z.strictObject({
      all: flag("Include containers that are not running."),
      filters: FiltersParam,
    }),
    response: { kind: "list", item: ContainerSummary },
    run: ({ host }, { query }) => host.containers(query.filters, { all: query.all }),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}",
    operation: "container",
    summary: "Describes a container.",
    response: { kind: "json", status: 200, schema: Container },
    run: ({ host }, { reference }) => host.container(reference),
  }),
  dryRunRoute({
    method: "DELETE",
    path: "/v1/containers/{container}",
    operation: "removeContainer",
    summary: "Removes a container.",
    query: z.strictObject({ force: flag("Kill the container first if it is running.") }),
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) => containers.removeContainer(reference, query),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/start",
    operation: "startContainer",
    summary: "Starts a container in the background.",
    response: { kind: "nothing" },
    run: ({ containers }, { reference }) => containers.startContainer(reference),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/stop",
    operation: "stopContainer",
    summary: "Stops a container by sending its stop signal, then SIGKILL after the timeout.",
    query: StopParameters,
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) =>
      containers.stopContainer(reference, { timeout: query.timeout }),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/kill",
    operation: "killContainer",
    summary: "Sends a signal to a container.",
    query: KillParameters,
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) => containers.killContainer(reference, query),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/restart",
    operation: "restartContainer",
    summary: "Restarts a container.",
    query: StopParameters,
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) =>
      containers.restartContainer(reference, { timeout: query.timeout }),
  }),
  route({
    method: "POST",
    path: "/v1/containers/{container}/wait",
    operation: "waitContainer",
    summary: "Waits for a container to exit. Returns immediately if it is not running.",
    query: z.strictObject({ start: flag("Start the container first, then wait for its next exit.") }),
    response: { kind: "json", status: 200, schema: WaitResult },
    notMeasured: true,
    run: ({ host }, { reference, query, signal }) =>
      host.waitContainer(reference, { start: query.start, signal }),
  }),
  route({
    method: "POST",
    path: "/v1/containers/{container}/attach",
    operation: "attachContainer",
    summary: "Returns the connection details that a local client needs to attach to a container.",
    response: { kind: "json", status: 200, schema: ContainerConsole },
    sensitive: true,
    run: ({ host }, { reference }) => host.attachContainer(reference),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}/processes",
    operation: "containerProcesses",
    summary: "Lists the processes running in a container.",
    response: { kind: "list", item: ContainerProcess },
    run: ({ host }, { reference }) => host.containerProcesses(reference),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}/logs",
    operation: "logs",
    summary:
      "Returns container logs in CRI format: `TIME stdout|stderr F|P TEXT`. P marks a partial line, F the end of a line, and F:gap a notice that output was lost.",
    query: z.strictObject({
      tail: Tail,
      since: LogTime,
      until: LogTime,
      follow: flag("Stream new log output until the container exits."),
    }),
    response: { kind: "bytes", contentType: "application/octet-stream" },
    run: ({ host }, { reference, query, signal }) => host.logs(reference, { ...query, signal }),
  }),
];
