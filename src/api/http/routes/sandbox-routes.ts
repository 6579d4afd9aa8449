import { z } from "zod";
import {
  Created,
  Sandbox,
  SandboxConsole,
  SandboxCreate,
  SandboxProcess,
  SandboxSummary,
  WaitResult,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersText, flag, LogTime, plannedRoute, route, Seconds, Tail } from "../route.ts";

const StopParameters = z.strictObject({ timeout: Seconds });

const KillParameters = z.strictObject({
  signal: z.string().min(1).default("SIGKILL").meta({ description: "The signal's name or number." }),
});

/** Routes for sandboxes and their commands. */
export const sandboxRoutes: readonly AnyRoute[] = [
  plannedRoute({
    method: "POST",
    path: "/v1/sandboxes",
    operation: "createSandbox",
    summary: "Creates a sandbox and connects it to its networks.",
    query: z.strictObject({ start: flag("Also start the command, in the background.") }),
    body: SandboxCreate,
    answer: { kind: "json", status: 201, schema: Created },
    run: ({ containers }, { body, query }) => containers.createSandbox(body, query),
  }),
  route({
    method: "GET",
    path: "/v1/sandboxes",
    operation: "sandboxes",
    summary: "Lists sandboxes, newest first.",
    query: z.strictObject({
      all: flag("Also list sandboxes that are not running."),
      filters: FiltersText,
    }),
    answer: { kind: "list", item: SandboxSummary },
    run: ({ host }, { query }) => host.sandboxes(query.filters, { all: query.all }),
  }),
  route({
    method: "GET",
    path: "/v1/sandboxes/{sandbox}",
    operation: "sandbox",
    summary: "Describes a sandbox.",
    answer: { kind: "json", status: 200, schema: Sandbox },
    run: ({ host }, { reference }) => host.sandbox(reference),
  }),
  plannedRoute({
    method: "DELETE",
    path: "/v1/sandboxes/{sandbox}",
    operation: "removeSandbox",
    summary: "Removes a sandbox.",
    query: z.strictObject({ force: flag("Kill the command first if it is running.") }),
    answer: { kind: "nothing" },
    run: ({ containers }, { reference, query }) => containers.removeSandbox(reference, query),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/start",
    operation: "startSandbox",
    summary: "Starts a sandbox's command, in the background.",
    answer: { kind: "nothing" },
    run: ({ containers }, { reference }) => containers.startSandbox(reference),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/stop",
    operation: "stopSandbox",
    summary: "Stops a sandbox's command: sends its stop signal, and SIGKILL after the timeout.",
    query: StopParameters,
    answer: { kind: "nothing" },
    run: ({ containers }, { reference, query }) =>
      containers.stopSandbox(reference, { timeout: query.timeout }),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/kill",
    operation: "killSandbox",
    summary: "Sends a signal to a sandbox's command.",
    query: KillParameters,
    answer: { kind: "nothing" },
    run: ({ containers }, { reference, query }) => containers.killSandbox(reference, query),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/restart",
    operation: "restartSandbox",
    summary: "Stops a sandbox's command and starts it again.",
    query: StopParameters,
    answer: { kind: "nothing" },
    run: ({ containers }, { reference, query }) =>
      containers.restartSandbox(reference, { timeout: query.timeout }),
  }),
  route({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/wait",
    operation: "waitSandbox",
    summary: "Waits until a sandbox's command has ended. Answers at once if it is not running.",
    query: z.strictObject({ start: flag("Start the command first, and wait only for the end of this run.") }),
    answer: { kind: "json", status: 200, schema: WaitResult },
    notMeasured: true,
    run: ({ host }, { reference, query, signal }) =>
      host.waitSandbox(reference, { start: query.start, signal }),
  }),
  route({
    method: "POST",
    path: "/v1/sandboxes/{sandbox}/attach",
    operation: "attachSandbox",
    summary: "Returns where a client on this host can connect to a sandbox's command.",
    answer: { kind: "json", status: 200, schema: SandboxConsole },
    run: ({ host }, { reference }) => host.attachSandbox(reference),
  }),
  route({
    method: "GET",
    path: "/v1/sandboxes/{sandbox}/processes",
    operation: "sandboxProcesses",
    summary: "Lists the processes in a sandbox.",
    answer: { kind: "list", item: SandboxProcess },
    run: ({ host }, { reference }) => host.sandboxProcesses(reference),
  }),
  route({
    method: "GET",
    path: "/v1/sandboxes/{sandbox}/logs",
    operation: "logs",
    summary:
      "Returns the output of a sandbox's command as lines in the CRI's log format: `TIME stdout|stderr F|P TEXT`. P marks a piece of an output line, F the last piece.",
    query: z.strictObject({
      tail: Tail,
      since: LogTime,
      until: LogTime,
      follow: flag("Continue with new output until the command has ended."),
    }),
    answer: { kind: "bytes", contentType: "application/octet-stream" },
    run: ({ host }, { reference, query, signal }) => host.logs(reference, { ...query, signal }),
  }),
];
