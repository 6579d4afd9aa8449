import { type IncomingMessage, type Server, type ServerResponse, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { WeftError } from "../../core/index.ts";
import { errorBody, statusOf } from "./answers.ts";
import { hasBody } from "./checked-request.ts";
import type { HttpLimits, HttpLog } from "./http-options.ts";

/** The most refused connections that get an answer at a time. Others are dropped, because each needs a descriptor. */
const refusedAtATime = 64;

/** Counts a server's connections. Refuses connections beyond the limit, and those that send no valid HTTP request. */
export class ConnectionGuard {
  readonly #limits: HttpLimits;
  readonly #log: HttpLog;
  readonly #refused = new WeakSet<Socket>();
  readonly #answers = new WeakMap<Socket, ServerResponse>();
  readonly #open = new Set<Socket>();
  /** Strangers reach a server with TLS. */
  readonly #hasTls: boolean;

  constructor(server: Server, limits: HttpLimits, log: HttpLog) {
    this.#limits = limits;
    this.#log = log;
    server.maxConnections = limits.connections + refusedAtATime;
    this.#hasTls = "setSecureContext" in server;
    // Requests over TLS arrive on another socket than that of the TCP connection.
    server.on(this.#hasTls ? "secureConnection" : "connection", (socket: Socket) => this.#take(socket));
    // Node answers an unknown Expect header itself, any number of times. No node sends one.
    if (this.#hasTls) server.on("checkExpectation", ({ socket }) => this.#drop(socket));
    // An http server always passes a Socket.
    server.on("clientError", (error: NodeJS.ErrnoException, socket) => this.#fault(error, socket as Socket));
  }

  /** Number of open connections, including those that are being refused. */
  get open(): number {
    return this.#open.size;
  }

  /** Records the answer that a connection waits for. Returns false when the connection was refused instead. */
  admit(socket: Socket, answer: ServerResponse): boolean {
    // One packet holds thousands of requests, and Node begins them all at once. A node waits for each answer.
    if (this.#hasTls && this.#answers.get(socket)?.writableEnded === false) this.#drop(socket);
    // A body in chunks of one byte costs far more than its size says. A node always names the length.
    if (this.#hasTls && "transfer-encoding" in answer.req.headers) this.#drop(socket);
    if (this.#refused.has(socket)) return false;
    this.#answers.set(socket, answer);
    return true;
  }

  /** Closes the connections that wait for no answer. Node's own method skips connections without a first request. */
  endIdle(): void {
    for (const socket of this.#open)
      if (this.#answers.get(socket)?.writableFinished !== false) socket.destroySoon();
  }

  #take(socket: Socket): void {
    this.#open.add(socket);
    socket.once("close", () => this.#open.delete(socket));
    const most = this.#limits.connections;
    if (this.#open.size <= most) return;
    this.#refuse(
      socket,
      new WeftError(
        "TOO_MANY_CONNECTIONS",
        `the daemon already has ${most} connections, which is the limit: try again later`,
      ),
    );
  }

  #fault(error: NodeJS.ErrnoException, socket: Socket): void {
    if (this.#refused.has(socket)) return;
    const begun = this.#answers.get(socket);
    if (error.code === "ECONNRESET" || (begun?.headersSent === true && !begun.writableFinished))
      return void socket.destroy();
    this.#refuse(socket, refusalOf(error, this.#limits));
  }

  #drop(socket: Socket): void {
    this.#refused.add(socket);
    socket.destroy();
  }

  #refuse(socket: Socket, error: WeftError): void {
    this.#refused.add(socket);
    this.#log.debug({ code: error.code, status: statusOf(error) }, "connection refused");
    refuseConnection(socket, error, this.#limits.lingerMs);
  }
}

/** Converts Node's errors for invalid requests (`clientError`) to errors for the client. */
function refusalOf(error: NodeJS.ErrnoException, limits: HttpLimits): WeftError {
  if (error.code === "ERR_HTTP_REQUEST_TIMEOUT")
    return new WeftError(
      "REQUEST_TIMEOUT",
      `the request took too long: its headers must arrive within ${limits.headersMs} ms, and its body within ${limits.bodyMs} ms after them`,
    );
  if (error.code === "HPE_HEADER_OVERFLOW")
    return new WeftError(
      "HEADERS_TOO_LARGE",
      "the request's headers are too large: the limit is 16384 bytes",
    );
  return new WeftError("INVALID_REQUEST", `invalid request: not HTTP/1.1: ${error.message}`);
}

/**
 * Answers with `error` on a connection without a valid request, and closes the connection. Does not read what the
 * client still sends.
 */
function refuseConnection(socket: Socket, error: WeftError, lingerMs: number): void {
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
 * Lets the connection of a request with an unread body close so that the client can read the answer. If both halves
 * closed at once, the unread bytes would reset the connection, and the answer could get lost. So the sending half
 * closes first, and nothing more is read. Returns whether there is an unread body. The answer must then contain
 * `Connection: close`.
 */
export function leaveUnread(incoming: IncomingMessage, lingerMs: number): boolean {
  if (incoming.complete || !hasBody(incoming)) return false;
  incoming.read(0); // marks the body as being read; otherwise Node reads and discards it
  incoming.pause();
  const { socket } = incoming;
  // Node calls this after it has written the answer. Its own version closes both halves.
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
