import { once, setMaxListeners } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { socketGroup, systemClock, WeftError, within } from "../../core/index.ts";
import type { HostService } from "../host-service.ts";
import type { Application } from "./app.ts";
import { ConnectionGuard } from "./connection-guard.ts";
import { defaultLimits, type HttpLimits, type HttpLog, type HttpOptions } from "./http-options.ts";
import { errorBody, jsonText, statusOf } from "./responses.ts";
import { metricsType } from "./routes/host-routes.ts";
import { hostApplication, readOnlyApplication } from "./routes/index.ts";
import { claimSocketPath, listenOnPath } from "./socket-file.ts";

export interface HttpServer {
  /** The metrics TCP port, or undefined if disabled. */
  readonly metricsPort: number | undefined;
  /** Number of open connections. */
  readonly connections: number;
  /**
   * Stops accepting requests, removes the socket file and aborts streams. Resolves once in-flight requests
   * have completed.
   *
   * After `graceMs`, calls `abortRequests` to fail the remaining requests, allows one more second for their
   * responses, and then closes all connections.
   */
  close(graceMs?: number, abortRequests?: () => void): Promise<void>;
}

/** Time allowed for sending error responses after the shutdown grace period. */
const finalResponsesMs = 1000;

/** Listen backlog. The kernel caps it at net.core.somaxconn (4096). */
const backlog = 4096;

/**
 * Serves `service` over HTTP/1.1, replacing a stale socket file. Throws SOCKET_IN_USE if another daemon is
 * listening, INVALID_SOCKET_PATH, or a system error.
 */
export async function serveHttp(service: HostService, options: HttpOptions): Promise<HttpServer> {
  const { socketPath, readOnly, log, peerUid, observe, metricsPort } = options;
  const { group = socketGroup, groupFile = "/etc/group" } = options;
  const limits = { ...defaultLimits, ...options.limits };
  await claimSocketPath(socketPath);
  if (readOnly !== undefined) await claimSocketPath(readOnly.socketPath);
  const stop = new AbortController();
  setMaxListeners(0, stop.signal); // one listener per in-flight request
  const listeners: Listener[] = [];
  const socketFiles = new DisposableStack();
  // Each socket has its own connection limit, so that read-only users can't lock out the others.
  const listen = async (application: Application, path: string, group: string) => {
    const { server, guard } = newServer(limits, log);
    application.serve(server, { service, limits, log, peerUid, observe, stop: stop.signal, guard });
    listeners.push({ server, guard });
    socketFiles.defer(await listenOnPath(server, path, { mode: 0o660, group, groupFile }, backlog));
  };

  let metrics: Listener | undefined;
  try {
    await listen(hostApplication, socketPath, group);
    if (readOnly !== undefined) await listen(readOnlyApplication, readOnly.socketPath, readOnly.group);
    if (metricsPort !== undefined) metrics = await listenForMetrics(service, metricsPort, limits, log);
  } catch (error) {
    socketFiles.dispose();
    for (const { server } of listeners) server.close();
    throw error;
  }
  return {
    metricsPort: metrics === undefined ? undefined : (metrics.server.address() as AddressInfo).port, // a TCP address
    get connections() {
      return listeners.reduce((sum, { guard }) => sum + guard.open, 0);
    },
    async close(graceMs = 10_000, abortRequests) {
      socketFiles.dispose();
      stop.abort();
      await closeAll(metrics === undefined ? listeners : [...listeners, metrics], graceMs, abortRequests);
    },
  };
}

interface Listener {
  readonly server: http.Server;
  readonly guard: ConnectionGuard;
}

function newServer(limits: HttpLimits, log: HttpLog): Listener {
  const options = {
    headersTimeout: limits.headersMs,
    requestTimeout: limits.headersMs + limits.bodyMs,
    keepAliveTimeout: limits.idleMs,
    connectionsCheckingInterval: limits.checkMs,
    requireHostHeader: false,
  };
  const server = http.createServer(options);
  return { server, guard: new ConnectionGuard(server, limits, log) };
}

async function listenForMetrics(
  service: HostService,
  port: number,
  limits: HttpLimits,
  log: HttpLog,
): Promise<Listener> {
  const listener = newServer(limits, log);
  const { server } = listener;
  serveMetrics(server, service, log);
  await once(server.listen({ port, host: "127.0.0.1" }), "listening");
  return listener;
}

/** Serves only GET /metrics, because unprivileged users can reach a TCP port. */
function serveMetrics(server: http.Server, service: HostService, log: HttpLog): void {
  server.on("request", (incoming, outgoing) => {
    sendMetrics(incoming, outgoing, service).catch((error: unknown) => {
      const status = statusOf(error);
      if (status >= 500) log.error({ err: error, path: incoming.url, status }, "failed to serve metrics");
      outgoing.writeHead(status, { "Content-Type": "application/json", Connection: "close" });
      outgoing.end(jsonText(errorBody(error)));
    });
  });
}

async function sendMetrics(
  { method = "", url = "" }: http.IncomingMessage,
  outgoing: http.ServerResponse,
  service: HostService,
): Promise<void> {
  const [path] = url.split("?", 1);
  if (path !== "/metrics")
    throw new WeftError(
      "ROUTE_NOT_FOUND",
      `no such path ${JSON.stringify(path)}: this port serves only /metrics`,
    );
  if (method !== "GET" && method !== "HEAD")
    throw new WeftError("METHOD_NOT_ALLOWED", `/metrics does not support ${method}. Use GET`);
  const text = await service.host.metrics();
  outgoing.writeHead(200, { "Content-Type": metricsType, "Content-Length": Buffer.byteLength(text) });
  outgoing.end(text);
}

async function closeAll(
  listeners: readonly Listener[],
  graceMs: number,
  abortRequests: (() => void) | undefined,
): Promise<void> {
  const closed = listeners.map(({ server }) => new Promise<void>((resolve) => server.close(() => resolve())));
  for (const { guard } of listeners) guard.closeIdle();
  const allClosed = Promise.all(closed);
  if ((await within(systemClock, graceMs, allClosed)) !== undefined) return;
  abortRequests?.();
  if (abortRequests !== undefined) await within(systemClock, finalResponsesMs, allClosed);
  for (const { server } of listeners) server.closeAllConnections();
  await allClosed;
}
