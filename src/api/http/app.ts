import type http from "node:http";
import { setImmediate as nextTurn } from "node:timers/promises";
import { getRequestListener, RequestError } from "@hono/node-server";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { type Context, Hono } from "hono";
import { isWeftError, WeftError } from "../../core/index.ts";
import type { DryRunService, HostService, UpgradeHandler } from "../host-service.ts";
import type { PlanRequest } from "../schema/index.ts";
import { type ConnectionGuard, lingerIfUnread } from "./connection-guard.ts";
import type { HttpLimits, HttpLog, HttpOptions, Observe } from "./http-options.ts";
import { check, type HttpExchange, hasBody, readJson } from "./request-validation.ts";
import { errorBody, jsonText, prefetch, sendBytes, sendLines, sendList, statusOf } from "./responses.ts";
import type { AnyRoute, ResponseShape, RouteInput } from "./route.ts";
import { outcomeLogger } from "./sensitive-requests.ts";
import { checkUpgrade, responseToUpgrade, switchProtocols } from "./upgrade.ts";

export interface ServeDeps {
  readonly service: HostService;
  readonly limits: HttpLimits;
  readonly log: HttpLog;
  readonly peerUid: HttpOptions["peerUid"];
  readonly observe: Observe | undefined;
  /** Fires when the server closes. */
  readonly stop: AbortSignal;
  readonly guard: ConnectionGuard;
}

/** The response returned by {@link Application.dispatch}. */
export interface DispatchResult {
  readonly Status: number;
  /** The parsed body, or null if empty. An ErrorBody for status 400 and above. */
  readonly Response: unknown;
}

/** Dispatches HTTP requests using a route table. */
export class Application {
  readonly #app = new Hono<{ Bindings: Bindings }>();

  constructor(routes: readonly AnyRoute[]) {
    const methodsOf = methodFinder(routes);
    for (const route of routes)
      this.#app.on(route.method, route.path.replace(/\{(\w+)\}/, ":$1"), async (context) => {
        if (!isSupported(context, route)) throw noSuchRoute(context, methodsOf);
        return sendResponse(context, route.response, await accept(context, route));
      });
    this.#app.notFound((context) => sendError(context, noSuchRoute(context, methodsOf), methodsOf));
    this.#app.onError((error, context) => sendError(context, error, methodsOf));
  }

  serve(server: http.Server, deps: ServeDeps): void {
    const response = (
      incoming: http.IncomingMessage,
      outgoing: http.ServerResponse,
      awaitsContinue: boolean,
    ) => {
      if (deps.guard.admit(incoming.socket, outgoing))
        this.#handle({ incoming, outgoing, limits: deps.limits, awaitsContinue }, deps);
    };
    server.on("request", (incoming, outgoing) => response(incoming, outgoing, false));
    // Without this handler, Node sends `100 Continue` before Content-Length has been checked.
    server.on("checkContinue", (incoming, outgoing) => response(incoming, outgoing, true));
    server.on("upgrade", (incoming, _socket, head) => {
      const outgoing = responseToUpgrade(incoming, head, deps.limits.lingerMs);
      if (outgoing !== undefined) response(incoming, outgoing, false);
    });
  }

  /**
   * Runs a request against `service` in memory, with the same validation and status codes as over the socket.
   * POST /v1/plan uses this for dry runs on a copy of the host. Never throws. Returns status 400 if the route
   * doesn't support dry runs.
   */
  async dispatch(service: DryRunService, request: PlanRequest): Promise<DispatchResult> {
    const { Method, Path, Body } = request;
    if (!Path.startsWith("/")) {
      const error = invalid(`Path: expected a path that begins with "/"`);
      return { Status: statusOf(error), Response: errorBody(error) };
    }
    const signal = new AbortController().signal;
    const bindings: Bindings = { service, signal, body: Body };
    const response = await this.#app.fetch(
      new Request(new URL(`http://localhost${Path}`), { method: Method }),
      bindings,
    );
    const text = await response.text();
    return { Status: response.status, Response: text === "" ? null : JSON.parse(text) };
  }

  #handle(exchange: HttpExchange, { service, log, peerUid, observe, stop }: ServeDeps): void {
    const { incoming, outgoing } = exchange;
    const start = performance.now();
    const controller = new AbortController();
    const abort = () => controller.abort(new WeftError("ABORTED", "the daemon is shutting down"));
    stop.addEventListener("abort", abort);
    outgoing.once("close", () => {
      stop.removeEventListener("abort", abort);
      controller.abort(new WeftError("ABORTED", "the client disconnected"));
      if (stop.aborted) incoming.socket.destroySoon();
      logRequest(log, exchange, performance.now() - start);
    });
    const bindings: Bindings = { service, signal: controller.signal, log, peerUid, observe, exchange };
    const listener = getRequestListener((request) => this.#app.fetch(request, bindings), {
      hostname: "localhost",
      overrideGlobalObjects: false,
      autoCleanupIncoming: false,
      errorHandler: (error) => {
        if (!(error instanceof RequestError)) log.error({ err: error }, "request failed");
        return rawErrorResponse(error, exchange);
      },
    });
    void listener(incoming, outgoing);
  }
}

/** Logs one line per request, omitting the query and body because they may contain secrets. */
function logRequest(log: HttpLog, { incoming, outgoing }: HttpExchange, ms: number): void {
  const { method, url = "" } = incoming;
  const [path] = url.split("?", 1);
  const status = outgoing.headersSent ? outgoing.statusCode : undefined;
  log.debug(
    { method, path, status, ms: Math.round(ms * 10) / 10, responded: outgoing.writableFinished },
    "request",
  );
}

/** Per-request state passed to Hono handlers. */
interface Bindings {
  /** Only in-memory requests have a `DryRunService`. */
  readonly service: HostService | DryRunService;
  /** Fires when the client disconnects or the server closes. */
  readonly signal: AbortSignal;
  readonly log?: HttpLog;
  readonly peerUid?: HttpOptions["peerUid"];
  readonly observe?: Observe | undefined;
  /** Undefined for in-memory requests. */
  readonly exchange?: HttpExchange;
  /** Body of an in-memory request, if any. */
  readonly body?: unknown;
}

type AppContext = Context<{ Bindings: Bindings }>;

/** Returns the methods that a path supports. */
type MethodFinder = (path: string) => readonly string[];

/**
 * Returns false for HEAD on a streaming route. Throws INVALID_REQUEST for a dry run (POST /v1/plan) of a
 * route that doesn't support it.
 */
function isSupported(context: AppContext, { method, path, response, canDryRun }: AnyRoute): boolean {
  if (context.env.exchange === undefined && canDryRun !== true)
    throw new WeftError(
      "INVALID_REQUEST",
      `${method} ${path} does not support dry runs. Only network and container changes do`,
    );
  const isStream = response.kind === "lines" || response.kind === "bytes";
  return !isStream || context.req.method !== "HEAD";
}

/** Validates and runs a request, and logs it if it is sensitive. Returns the result to send. */
async function accept(context: AppContext, route: AnyRoute): Promise<unknown> {
  const { exchange, log, peerUid } = context.env;
  // Read the UID first, since a caller that disconnects must not escape the log.
  const uid = route.sensitive && exchange && peerUid?.(exchange.incoming.socket);
  const reference = Object.values(context.req.param())[0] ?? "";
  const logOutcome = log && uid !== undefined ? outcomeLogger(log, route, uid, reference) : undefined;
  let input: RouteInput<unknown, unknown> | undefined;
  try {
    route.admit?.();
    checkUpgrade(exchange, route.response);
    input = await parseInput(context, route, reference);
    const result = await startStream(route.response, await run(route, input, context.env), exchange);
    const isStream = ["lines", "bytes", "upgrade"].includes(route.response.kind);
    logOutcome?.(isStream ? "started" : "ok", input, result);
    return result;
  } catch (error) {
    logOutcome?.(errorBody(error).code, input); // not the message, which may quote the request
    throw error;
  }
}

/** Throws if a stream fails before its first item. Other results are returned unchanged. */
async function startStream({ kind }: ResponseShape, result: unknown, exchange: HttpExchange | undefined) {
  if (exchange === undefined || (kind !== "lines" && kind !== "bytes")) return result;
  return prefetch(result as AsyncIterable<unknown>, exchange.limits.firstItemMs); // guaranteed by the route's type
}

/**
 * Parses a request with its route's schemas. Throws INVALID_REQUEST, UNSUPPORTED_MEDIA_TYPE and
 * BODY_TOO_LARGE.
 */
async function parseInput(
  { req, env }: AppContext,
  route: AnyRoute,
  reference: string,
): Promise<RouteInput<unknown, unknown>> {
  const { exchange, signal } = env;
  const query = parseQuery(new URL(req.url).searchParams, route);
  if (route.body !== undefined) {
    const body = exchange === undefined ? env.body : await readJson(exchange, route.bodyBytes);
    return { reference, query, body: check(route.body, body, "body"), signal };
  }
  if (exchange === undefined ? env.body !== undefined : hasBody(exchange.incoming))
    throw invalid(`${route.method} ${route.path} does not accept a body`);
  return { reference, query, body: undefined, signal };
}

function parseQuery(parameters: URLSearchParams, route: AnyRoute): unknown {
  for (const name of parameters.keys()) {
    if (route.query === undefined)
      throw invalid(`query: unknown parameter ${JSON.stringify(name)}; none are allowed`);
    if (parameters.getAll(name).length > 1) throw invalid(`${name}: given more than once`);
  }
  return route.query === undefined ? undefined : check(route.query, Object.fromEntries(parameters), "query");
}

function invalid(problem: string): WeftError {
  return new WeftError("INVALID_REQUEST", `invalid request: ${problem}`);
}

/** Runs a route's handler and records its latency. Lists and streams are not timed. */
async function run(
  route: AnyRoute,
  input: RouteInput<unknown, unknown>,
  { service: given, observe }: Bindings,
): Promise<unknown> {
  const { operation, response, notMeasured } = route;
  const service = given as HostService; // a `DryRunService` only reaches dry-run routes
  const isMeasured = (response.kind === "json" || response.kind === "nothing") && notMeasured !== true;
  if (!isMeasured || observe === undefined) return route.run(service, input);
  const start = performance.now();
  let outcome = "ok";
  try {
    return await route.run(service, input);
  } catch (error) {
    outcome = errorBody(error).code;
    throw error;
  } finally {
    observe(operation, outcome, (performance.now() - start) / 1000);
  }
}

/**
 * Sends the handler's result. If a stream fails, closes the connection without terminating the body, so the
 * client can tell that the response is truncated.
 */
async function sendResponse(
  context: AppContext,
  response: ResponseShape,
  result: unknown,
): Promise<Response> {
  const { exchange } = context.env;
  switch (response.kind) {
    case "nothing":
      return context.body(null, 204);
    case "text":
      return context.body(String(result), 200, { "Content-Type": response.contentType });
    case "json":
      return context.body(jsonText(result), response.status, { "Content-Type": "application/json" });
  }
  if (exchange === undefined)
    throw new WeftError("INTERNAL", "cannot stream a response to an in-memory request");
  const { outgoing, limits } = exchange;
  // Each route's own type makes these casts safe, but that type is lost in the route table.
  switch (response.kind) {
    case "upgrade":
      switchProtocols(exchange, result as UpgradeHandler, context.env.signal);
      return RESPONSE_ALREADY_SENT;
    case "list":
      return finishResponse(context, exchange, sendList(outgoing, result as readonly unknown[]));
    case "lines": {
      const stream = result as AsyncIterable<unknown>;
      return finishResponse(context, exchange, sendLines(outgoing, stream, limits.heartbeatMs));
    }
    case "bytes": {
      const stream = result as AsyncIterable<Uint8Array>;
      return finishResponse(context, exchange, sendBytes(outgoing, stream, response.contentType));
    }
  }
}

/** Ends a streamed response, or drops the connection if daemon shutdown interrupted the stream. */
async function finishResponse(
  context: AppContext,
  { incoming, outgoing }: HttpExchange,
  sending: Promise<void>,
): Promise<Response> {
  const { signal, log } = context.env;
  try {
    await sending;
    if (outgoing.writableEnded) return RESPONSE_ALREADY_SENT; // a list ends its own response
    if (signal.aborted) incoming.socket.destroySoon();
    else outgoing.end();
  } catch (error) {
    const { method, path } = context.req;
    if (!signal.aborted) log?.error({ err: error, method, path }, "response interrupted");
    await nextTurn(); // Node buffers the last writes until the end of this tick
    incoming.socket.destroySoon(); // flushes written data without terminating the body
  }
  return RESPONSE_ALREADY_SENT;
}

/** Sends an error response and logs server-side (5xx) errors. */
function sendError(context: AppContext, error: unknown, methodsOf: MethodFinder): Response {
  const { exchange, signal, log } = context.env;
  const status = statusOf(error);
  const headers: Record<string, string> = { "Content-Type": "application/json" };
  if (status === 405) headers.Allow = methodsOf(context.req.path).join(", ");
  if (exchange !== undefined && lingerIfUnread(exchange.incoming, exchange.limits.lingerMs))
    headers.Connection = "close";
  const wasAborted = isWeftError(error, "ABORTED") && signal.aborted;
  if (status >= 500 && !wasAborted)
    log?.error({ err: error, method: context.req.method, path: context.req.path, status }, "request failed");
  return context.body(jsonText(errorBody(error)), status, headers);
}

function noSuchRoute(context: AppContext, methodsOf: MethodFinder): WeftError {
  const { method, path } = context.req;
  const methods = methodsOf(path);
  if (methods.length > 0)
    return new WeftError(
      "METHOD_NOT_ALLOWED",
      `${path} does not support ${method}. Use ${methods.join(", ")}`,
    );
  return new WeftError(
    "ROUTE_NOT_FOUND",
    `no such path ${JSON.stringify(path)}. See GET /v1/openapi.json for available paths`,
  );
}

function methodFinder(routes: readonly AnyRoute[]): MethodFinder {
  const matchers = routes.map(({ method, path }) => ({
    method,
    matches: new RegExp(`^${path.replace(/[.]/g, "\\.").replace(/\{\w+\}/, "[^/]+")}$`),
  }));
  return (path) => matchers.filter(({ matches }) => matches.test(path)).map(({ method }) => method);
}

/** Responds to a request that failed before routing, due to an invalid path or Host header, or a bug. */
function rawErrorResponse(cause: unknown, { incoming, limits }: HttpExchange): Response {
  const error = cause instanceof RequestError ? invalid(cause.message) : cause;
  lingerIfUnread(incoming, limits.lingerMs);
  return new Response(jsonText(errorBody(error)), {
    status: statusOf(error),
    headers: { "Content-Type": "application/json", Connection: "close" },
  });
}
