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
  signal: z.string().min(1).default("SIGKILL").meta({ description: "The signal's name or number." }),
});

export const containerRoutes: readonly AnyRoute[] = [
  dryRunRoute({
    method: "POST",
    path: "/v1/containers",
    operation: "createContainer",
    summary: "Creates a sandbox and connects it to its networks.",
    query: z.strictObject({ start: flag("Also start the command, in the background.") }),
    body: ContainerCreate,
    response: { kind: "json", status: 201, schema: Created },
    run: ({ containers }, { body, query }) => containers.createContainer(body, query),
  }),
  route({
    method: "GET",
    path: "/v1/containers",
    operation: "containers",
    summary: "Lists sandboxes, newest first.",
    query: z.strictObject({
      all: flag("Also list sandboxes that are not running."),
      filters: FiltersParam,
    }),
    response: { kind: "list", item: ContainerSummary },
    run: ({ host }, { query }) => host.containers(query.filters, { all: query.all }),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}",
    operation: "container",
    summary: "Describes a sandbox.",
    response: { kind: "json", status: 200, schema: Container },
    run: ({ host }, { reference }) => host.container(reference),
  }),
  dryRunRoute({
    method: "DELETE",
    path: "/v1/containers/{container}",
    operation: "removeContainer",
    summary: "Removes a sandbox.",
    query: z.strictObject({ force: flag("Kill the command first if it is running.") }),
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) => containers.removeContainer(reference, query),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/start",
    operation: "startContainer",
    summary: "Starts a sandbox's command, in the background.",
    response: { kind: "nothing" },
    run: ({ containers }, { reference }) => containers.startContainer(reference),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/stop",
    operation: "stopContainer",
    summary: "Stops a sandbox's command: sends its stop signal, and SIGKILL after the timeout.",
    query: StopParameters,
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) =>
      containers.stopContainer(reference, { timeout: query.timeout }),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/kill",
    operation: "killContainer",
    summary: "Sends a signal to a sandbox's command.",
    query: KillParameters,
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) => containers.killContainer(reference, query),
  }),
  dryRunRoute({
    method: "POST",
    path: "/v1/containers/{container}/restart",
    operation: "restartContainer",
    summary: "Stops a sandbox's command and starts it again.",
    query: StopParameters,
    response: { kind: "nothing" },
    run: ({ containers }, { reference, query }) =>
      containers.restartContainer(reference, { timeout: query.timeout }),
  }),
  route({
    method: "POST",
    path: "/v1/containers/{container}/wait",
    operation: "waitContainer",
    summary: "Waits until a sandbox's command has ended. Answers at once if it is not running.",
    query: z.strictObject({ start: flag("Start the command first, and wait only for the end of this run.") }),
    response: { kind: "json", status: 200, schema: WaitResult },
    notMeasured: true,
    run: ({ host }, { reference, query, signal }) =>
      host.waitContainer(reference, { start: query.start, signal }),
  }),
  route({
    method: "POST",
    path: "/v1/containers/{container}/attach",
    operation: "attachContainer",
    summary: "Returns where a client on this host can connect to a sandbox's command.",
    response: { kind: "json", status: 200, schema: ContainerConsole },
    run: ({ host }, { reference }) => host.attachContainer(reference),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}/processes",
    operation: "containerProcesses",
    summary: "Lists the processes in a sandbox.",
    response: { kind: "list", item: ContainerProcess },
    run: ({ host }, { reference }) => host.containerProcesses(reference),
  }),
  route({
    method: "GET",
    path: "/v1/containers/{container}/logs",
    operation: "logs",
    summary:
      "Returns the output of a sandbox's command as lines in the CRI's log format: `TIME stdout|stderr F|P TEXT`. P marks a piece of an output line, F the last piece.",
    query: z.strictObject({
      tail: Tail,
      since: LogTime,
      until: LogTime,
      follow: flag("Continue with new output until the command has ended."),
    }),
    response: { kind: "bytes", contentType: "application/octet-stream" },
    run: ({ host }, { reference, query, signal }) => host.logs(reference, { ...query, signal }),
  }),
];
