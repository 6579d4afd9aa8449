import type http from "node:http";
import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { getRequestListener, RequestError } from "@hono/node-server";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { type Context, Hono } from "hono";
import { isWeftError, WeftError } from "../../core/index.ts";
import type { PlannedService, Upgrade } from "../host-service.ts";
import type { PlanRequest } from "../schema/index.ts";
import { begin, errorBody, jsonText, sendBytes, sendLines, sendList, statusOf } from "./answers.ts";
import { check, type Exchange, hasBody, readJson } from "./checked-request.ts";
import { type ConnectionGuard, leaveUnread } from "./connection-guard.ts";
import type { HttpLimits, HttpLog, Observe } from "./http-options.ts";
import type { AnswerShape, AnyRoute, RouteInput } from "./route.ts";
import { expectBody } from "./tls-handshake.ts";
import { checkUpgrade, responseToUpgrade, switchProtocols } from "./upgrade.ts";

/** The input of {@link Application.answerRequests}. */
export interface AnswerParts<Service> {
  /** Returns the service for the requests of a connection. */
  readonly sessionOf: (connection: Socket) => Service;
  readonly limits: HttpLimits;
  readonly log: HttpLog;
  readonly observe: Observe | undefined;
  /** Fires when the server closes. */
  readonly stop: AbortSignal;
  readonly guard: ConnectionGuard;
}

/** The answer to a request in memory. */
export interface Dispatched {
  readonly Status: number;
  /** The parsed body; null when there is none. An ErrorBody from status 400 on. */
  readonly Response: unknown;
}

/** Answers requests by a table of routes. */
export class Application<Service> {
  readonly #app = new Hono<{ Bindings: Bindings }>();

  constructor(routes: readonly AnyRoute<Service>[]) {
    const methodsOf = methodFinder(routes);
    for (const route of routes)
      this.#app.on(route.method, route.path.replace(/\{(\w+)\}/, ":$1"), async (context) => {
        if (!isSupported(context, route)) throw noSuchRoute(context, methodsOf);
        await admit(route, context.env);
        checkUpgrade(context.env.exchange, route.answer);
        const input = await checkedInput(context, route);
        const result = await run(route, input, context.env);
        return sendAnswer(context, route.answer, result);
      });
    this.#app.notFound((context) => refuse(context, noSuchRoute(context, methodsOf), methodsOf));
    this.#app.onError((error, context) => refuse(context, error, methodsOf));
  }

  /** Answers the requests of `server`. */
  answerRequests(server: http.Server, parts: AnswerParts<Service>): void {
    const answer = (
      incoming: http.IncomingMessage,
      outgoing: http.ServerResponse,
      awaitsContinue: boolean,
    ) => {
      if (parts.guard.admit(incoming.socket, outgoing))
        this.#answer({ incoming, outgoing, limits: parts.limits, awaitsContinue }, parts);
    };
    server.on("request", (incoming, outgoing) => answer(incoming, outgoing, false));
    // Without this handler, Node requests the body before its announced length has been checked.
    server.on("checkContinue", (incoming, outgoing) => answer(incoming, outgoing, true));
    server.on("upgrade", (incoming, _socket, head) => {
      const outgoing = responseToUpgrade(incoming, head, parts.limits.lingerMs);
      if (outgoing !== undefined) answer(incoming, outgoing, false);
    });
  }

  /**
   * Lets `service` answer a request in memory. Checks and statuses are the same as on the socket. POST /v1/plan uses this
   * method to try a request on a copy of the host. Never throws. Answers with status 400 when the request cannot be
   * planned.
   */
  async dispatch(service: PlannedService, request: PlanRequest): Promise<Dispatched> {
    const { Method, Path, Body } = request;
    if (!Path.startsWith("/")) {
      const error = invalid(`Path: expected a path that begins with "/"`);
      return { Status: statusOf(error), Response: errorBody(error) };
    }
    const signal = new AbortController().signal;
    const bindings: Bindings = { service, signal, body: Body };
    const answer = await this.#app.fetch(
      new Request(new URL(`http://localhost${Path}`), { method: Method }),
      bindings,
    );
    const text = await answer.text();
    return { Status: answer.status, Response: text === "" ? null : JSON.parse(text) };
  }

  #answer(exchange: Exchange, { sessionOf, log, observe, stop }: AnswerParts<Service>): void {
    const { incoming, outgoing } = exchange;
    const begun = performance.now();
    const gone = new AbortController();
    const leave = () => gone.abort(new WeftError("ABORTED", "the daemon is shutting down"));
    const open = openRequestsOf(stop).add(leave);
    outgoing.once("close", () => {
      open.delete(leave);
      gone.abort(new WeftError("ABORTED", "the client disconnected"));
      if (stop.aborted) incoming.socket.destroySoon();
      logRequest(log, exchange, performance.now() - begun);
    });
    const service = sessionOf(incoming.socket);
    const bindings: Bindings = { service, signal: gone.signal, log, observe, exchange };
    const listener = getRequestListener((request) => this.#app.fetch(request, bindings), {
      hostname: "localhost",
      overrideGlobalObjects: false,
      autoCleanupIncoming: false,
      errorHandler: (error) => {
        if (!(error instanceof RequestError)) log.error({ err: error }, "request failed");
        return refuseRaw(error, exchange);
      },
    });
    void listener(incoming, outgoing);
  }
}

/** What ends each open request, by the signal of its server. A signal goes through all its listeners for each new one. */
const openRequests = new WeakMap<AbortSignal, Set<() => void>>();

function openRequestsOf(stop: AbortSignal): Set<() => void> {
  const known = openRequests.get(stop);
  if (known !== undefined) return known;
  const open = new Set<() => void>();
  stop.addEventListener("abort", () => {
    for (const leave of open) leave();
  });
  openRequests.set(stop, open);
  return open;
}

/** Logs one line per request. Leaves out the query and the body, which may contain secrets. */
function logRequest(log: HttpLog, { incoming, outgoing }: Exchange, ms: number): void {
  const { method, url = "" } = incoming;
  const [path] = url.split("?", 1);
  const status = outgoing.headersSent ? outgoing.statusCode : undefined;
  log.debug(
    { method, path, status, ms: Math.round(ms * 10) / 10, answered: outgoing.writableFinished },
    "request",
  );
}

/** The data that the application needs to answer a request. */
interface Bindings {
  /** The application's own type of service. For a request in memory, a PlannedService. */
  readonly service: unknown;
  /** Fires when the client disconnects or the server closes. */
  readonly signal: AbortSignal;
  readonly log?: HttpLog;
  readonly observe?: Observe | undefined;
  /** The request's connection; undefined for a request in memory. */
  readonly exchange?: Exchange;
  /** The body of a request in memory; undefined when it has none. */
  readonly body?: unknown;
}

/** A route without its operation. */
type RouteFacts = Omit<AnyRoute<never>, "run">;

/** Hono's context of a request. */
type AppContext = Context<{ Bindings: Bindings }>;

/** Returns the methods that a path supports. */
type MethodFinder = (path: string) => readonly string[];

/**
 * Returns false for HEAD on an endless stream. Throws INVALID_REQUEST for requests in memory (for POST /v1/plan) that
 * cannot be planned.
 */
function isSupported(context: AppContext, { method, path, answer, isPlanned }: RouteFacts): boolean {
  if (context.env.exchange === undefined && isPlanned !== true)
    throw new WeftError(
      "INVALID_REQUEST",
      `${method} ${path} cannot be planned: only changes of networks and sandboxes can`,
    );
  const isStream = answer.kind === "lines" || answer.kind === "bytes";
  return !isStream || context.req.method !== "HEAD";
}

/** Asks the route whether the client may make the request. A client that may not loses its connection after the answer. */
async function admit(route: RouteFacts, { service, exchange }: Bindings): Promise<void> {
  if (exchange === undefined) return;
  const { incoming, outgoing, limits } = exchange;
  const { authorization = "", "content-length": length } = incoming.headers;
  const most = route.bodyBytes ?? limits.bodyBytes;
  const bodyBytes = hasBody(incoming) ? Math.min(Number(length ?? most), most) : 0;
  try {
    // The service is that of the application that has the route.
    await route.admit?.(service as never, {
      token: /^Bearer (\S+)$/.exec(authorization)?.[1] ?? "",
      bodyBytes,
    });
  } catch (error) {
    outgoing.shouldKeepAlive = false;
    throw error;
  }
  expectBody(incoming.socket, bodyBytes);
}

/** Parses a request with its route's schemas. Throws INVALID_REQUEST, UNSUPPORTED_MEDIA_TYPE and BODY_TOO_LARGE. */
async function checkedInput(
  { req, env }: AppContext,
  route: RouteFacts,
): Promise<RouteInput<unknown, unknown>> {
  const { exchange, signal } = env;
  const query = checkedQuery(new URL(req.url).searchParams, route);
  const reference = Object.values(req.param())[0] ?? "";
  if (route.body !== undefined) {
    const body = exchange === undefined ? env.body : await readJson(exchange, route.bodyBytes);
    return { reference, query, body: check(route.body, body, "body"), signal };
  }
  if (exchange === undefined ? env.body !== undefined : hasBody(exchange.incoming))
    throw invalid(`body: ${route.method} ${route.path} accepts no body`);
  return { reference, query, body: undefined, signal };
}

function checkedQuery(parameters: URLSearchParams, route: RouteFacts): unknown {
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

/** Runs a route's operation and measures it. The duration of a list or a stream would tell nothing. */
async function run<Service>(
  route: AnyRoute<Service>,
  input: RouteInput<unknown, unknown>,
  { service: given, observe }: Bindings,
): Promise<unknown> {
  const { operation, answer, notMeasured } = route;
  // The service is that of the application that has the route. A PlannedService reaches only planned routes.
  const service = given as Service;
  const isMeasured = (answer.kind === "json" || answer.kind === "nothing") && notMeasured !== true;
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
 * Answers with the result of a route's `run`. Throws the error of a stream that fails before its first item. A later
 * error closes the connection without the end of the body, so that the client does not take the answer for complete.
 */
async function sendAnswer(context: AppContext, answer: AnswerShape, result: unknown): Promise<Response> {
  const { exchange } = context.env;
  switch (answer.kind) {
    case "nothing":
      return context.body(null, 204);
    case "text":
      return context.body(String(result), 200, { "Content-Type": answer.contentType });
    case "json":
      return context.body(jsonText(result), answer.status, { "Content-Type": "application/json" });
  }
  if (exchange === undefined)
    throw new WeftError("INTERNAL", "a stream cannot be the answer to a request in memory");
  const { outgoing, limits } = exchange;
  // The route's type guarantees these casts, but the table of routes does not keep that type.
  switch (answer.kind) {
    case "upgrade":
      switchProtocols(exchange, result as Upgrade, context.env.signal);
      return RESPONSE_ALREADY_SENT;
    case "list":
      return written(context, sendList(outgoing, result as readonly unknown[]));
    case "lines": {
      const stream = await begin(result as AsyncIterable<unknown>, limits.firstItemMs);
      return written(context, ended(context, exchange, sendLines(outgoing, stream, limits.heartbeatMs)));
    }
    case "bytes": {
      const stream = await begin(result as AsyncIterable<Uint8Array>, limits.firstItemMs);
      return written(context, ended(context, exchange, sendBytes(outgoing, stream, answer.contentType)));
    }
  }
}

/** Ends the answer of a stream. If the stream stopped because the daemon closes, cuts the connection instead. */
async function ended({ env }: AppContext, exchange: Exchange, sending: Promise<void>): Promise<void> {
  await sending;
  if (env.signal.aborted) exchange.incoming.socket.destroySoon();
  else exchange.outgoing.end();
}

async function written(context: AppContext, sending: Promise<void>): Promise<Response> {
  const { exchange, signal, log } = context.env;
  try {
    await sending;
  } catch (error) {
    const { method, path } = context.req;
    if (!signal.aborted) log?.error({ err: error, method, path }, "answer cut off");
    await nextTurn(); // Node 26 holds the last writes back until the end of this turn
    exchange?.incoming.socket.destroySoon(); // sends the written data, but not the end of the body
  }
  return RESPONSE_ALREADY_SENT;
}

/** Answers with `error`. Logs errors that are not the client's fault. */
function refuse(context: AppContext, error: unknown, methodsOf: MethodFinder): Response {
  const { exchange, signal, log } = context.env;
  const status = statusOf(error);
  const headers: Record<string, string> = { "Content-Type": "application/json" };
  if (status === 405) headers.Allow = methodsOf(context.req.path).join(", ");
  if (exchange !== undefined && leaveUnread(exchange.incoming, exchange.limits.lingerMs))
    headers.Connection = "close";
  // Nobody has admitted a client that asks for no route. Over TLS it may be a stranger.
  const isRouteless = isWeftError(error, "ROUTE_NOT_FOUND") || isWeftError(error, "METHOD_NOT_ALLOWED");
  if (isRouteless && exchange !== undefined && "encrypted" in exchange.incoming.socket)
    headers.Connection = "close";
  const vanished = isWeftError(error, "ABORTED") && signal.aborted;
  if (status >= 500 && !vanished)
    log?.error({ err: error, method: context.req.method, path: context.req.path, status }, "request failed");
  return context.body(jsonText(errorBody(error)), status, headers);
}

function noSuchRoute(context: AppContext, methodsOf: MethodFinder): WeftError {
  const { method, path } = context.req;
  const methods = methodsOf(path);
  if (methods.length > 0)
    return new WeftError(
      "METHOD_NOT_ALLOWED",
      `${path} does not support ${method}: use ${methods.join(", ")}`,
    );
  return new WeftError(
    "ROUTE_NOT_FOUND",
    `no such path ${JSON.stringify(path)}: GET /v1/openapi.json describes all paths`,
  );
}

function methodFinder(routes: readonly RouteFacts[]): MethodFinder {
  const matchers = routes.map(({ method, path }) => ({
    method,
    matches: new RegExp(`^${path.replace(/[.]/g, "\\.").replace(/\{\w+\}/, "[^/]+")}$`),
  }));
  return (path) => matchers.filter(({ matches }) => matches.test(path)).map(({ method }) => method);
}

/** Answers a request that did not reach the application: its path or Host header makes no URL, or weft has a defect. */
function refuseRaw(cause: unknown, { incoming, limits }: Exchange): Response {
  const error = cause instanceof RequestError ? invalid(cause.message) : cause;
  leaveUnread(incoming, limits.lingerMs);
  return new Response(jsonText(errorBody(error)), {
    status: statusOf(error),
    headers: { "Content-Type": "application/json", Connection: "close" },
  });
}
