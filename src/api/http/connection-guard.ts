import { type IncomingMessage, type Server, type ServerResponse, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { WeftError } from "../../core/index.ts";
import type { HttpLimits, HttpLog } from "./http-options.ts";
import { hasBody } from "./request-validation.ts";
import { errorBody, statusOf } from "./responses.ts";

/**
 * How many connections over the limit are accepted so that they can be sent an error. Further connections are
 * dropped to save file descriptors.
 */
const maxPendingRejections = 64;

/** Enforces a server's connection limit and rejects connections that send invalid HTTP. */
export class ConnectionGuard {
  readonly #limits: HttpLimits;
  readonly #log: HttpLog;
  readonly #rejected = new WeakSet<Socket>();
  readonly #responses = new WeakMap<Socket, ServerResponse>();
  readonly #open = new Set<Socket>();

  constructor(server: Server, limits: HttpLimits, log: HttpLog) {
    this.#limits = limits;
    this.#log = log;
    server.maxConnections = limits.connections + maxPendingRejections;
    server.on("connection", (socket: Socket) => this.#accept(socket));
    // An http server always passes a Socket.
    server.on("clientError", (error: NodeJS.ErrnoException, socket) =>
      this.#onClientError(error, socket as Socket),
    );
  }

  /** Number of open connections, including those being rejected. */
  get open(): number {
    return this.#open.size;
  }

  /** Tracks the connection's pending response. Returns false if the connection was rejected. */
  admit(socket: Socket, response: ServerResponse): boolean {
    if (this.#rejected.has(socket)) return false;
    this.#responses.set(socket, response);
    return true;
  }

  /** Closes idle connections. Node's built-in method skips those that have never sent a request. */
  closeIdle(): void {
    for (const socket of this.#open)
      if (this.#responses.get(socket)?.writableFinished !== false) socket.destroySoon();
  }

  #accept(socket: Socket): void {
    this.#open.add(socket);
    socket.once("close", () => this.#open.delete(socket));
    const max = this.#limits.connections;
    if (this.#open.size <= max) return;
    this.#reject(
      socket,
      new WeftError(
        "TOO_MANY_CONNECTIONS",
        `the daemon has reached its limit of ${max} connections. Try again later`,
      ),
    );
  }

  #onClientError(error: NodeJS.ErrnoException, socket: Socket): void {
    if (this.#rejected.has(socket)) return;
    const response = this.#responses.get(socket);
    if (error.code === "ECONNRESET" || (response?.headersSent === true && !response.writableFinished))
      return void socket.destroy();
    this.#reject(socket, toApiError(error, this.#limits));
  }

  #reject(socket: Socket, error: WeftError): void {
    this.#rejected.add(socket);
    this.#log.debug({ code: error.code, status: statusOf(error) }, "connection refused");
    rejectConnection(socket, error, this.#limits.lingerMs);
  }
}

function toApiError(error: NodeJS.ErrnoException, limits: HttpLimits): WeftError {
  if (error.code === "ERR_HTTP_REQUEST_TIMEOUT")
    return new WeftError(
      "REQUEST_TIMEOUT",
      `request timed out: headers must arrive within ${limits.headersMs} ms, and the body within another ${limits.bodyMs} ms`,
    );
  if (error.code === "HPE_HEADER_OVERFLOW")
    return new WeftError("HEADERS_TOO_LARGE", "request headers are too large: the limit is 16384 bytes");
  return new WeftError("INVALID_REQUEST", `invalid request: malformed HTTP/1.1 (${error.message})`);
}

/** Writes a raw HTTP error response and closes the connection without reading any more input. */
function rejectConnection(socket: Socket, error: WeftError, lingerMs: number): void {
  if (!socket.writable) return void socket.destroy();
  const status = statusOf(error);
  const body = JSON.stringify(errorBody(error));
  closeSoon(socket, lingerMs);
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\nContent-Type: application/json\r\n` +
      `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
  );
}

/**
 * Sets up a lingering close for a request whose body is unread. A full close with unread data would reset the
 * connection and could lose the response, so this stops reading and closes the write side first. Returns true
 * if there is an unread body, in which case the response must include `Connection: close`.
 */
export function lingerIfUnread(incoming: IncomingMessage, lingerMs: number): boolean {
  if (incoming.complete || !hasBody(incoming)) return false;
  incoming.read(0); // marks the body as being read; otherwise Node reads and discards it
  incoming.pause();
  const { socket } = incoming;
  // Node calls this after writing the response. The default implementation closes both directions.
  socket.destroySoon = () => {
    closeSoon(socket, lingerMs);
    socket.end();
  };
  return true;
}

function closeSoon(socket: Socket, lingerMs: number): void {
  socket.pause();
  const timer = setTimeout(() => socket.destroy(), lingerMs);
  socket.once("close", () => clearTimeout(timer));
}
