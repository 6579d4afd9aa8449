import http from "node:http";
import net from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import {
  type ErrorCode,
  errorCatalog,
  hasSystemdUnit,
  howToGetAccess,
  howToStart,
  isClientOnly,
  isWeftError,
  messageOf,
  permittedSocket,
  remoteHostAdvice,
  systemCodeOf,
  tryParseJson,
  WeftError,
} from "../../core/index.ts";
import { peerHeader, upgradeProtocol } from "../channel-protocol.ts";
import type { PlanRequest } from "../schema/index.ts";
import { textOf } from "./lines.ts";

/** Retry count and delay for when the listen backlog of the daemon's socket is full. */
const backlogRetries = 40;
const backlogRetryMs = 25;

/** Keep outside the class: TypeScript 7 renames an object key that matches the enclosing class name. */
const upgradeHeaders = { Connection: "Upgrade", Upgrade: upgradeProtocol, "Content-Length": 0 };

export interface ApiRequest {
  readonly Method: "GET" | PlanRequest["Method"];
  /** Includes the query string. */
  readonly Path: string;
  readonly Body?: unknown;
  /** Set only by {@link ApiConnection.upgrade}. */
  readonly isUpgrade?: true;
}

/** How to reach a daemon: a local Unix socket, or a custom transport such as SSH. */
export type DaemonAddress =
  | {
      /** Path of the daemon's Unix socket. `weft up` uses /run/weft/weft.sock by default. */
      readonly socketPath: string;
    }
  | {
      /** Identifies the daemon in error messages, such as `ssh://root@a.example.org`. */
      readonly name: string;
      /** Opens a byte stream to the daemon's socket. Must support half-close. Rejects with a WeftError. */
      readonly connect: () => Promise<Duplex>;
    };

/** Sends HTTP requests to a daemon, until `signal` aborts them. */
export class ApiConnection {
  readonly #server: DaemonAddress;
  readonly #signal: AbortSignal | undefined;

  constructor(server: DaemonAddress, signal: AbortSignal | undefined) {
    this.#server = server;
    this.#signal = signal;
  }

  /**
   * Sends a request and yields the response body. Throws the server's error, RESPONSE_LOST or ABORTED. If the
   * connection fails, throws DAEMON_UNREACHABLE or DAEMON_FORBIDDEN.
   */
  async *send(request: ApiRequest): AsyncGenerator<Buffer> {
    const response = await this.#roundTrip(request);
    const status = response.statusCode ?? 0;
    if (status < 200 || status >= 300) throw errorOfResponse(status, await textOf(this.#chunks(response)));
    yield* this.#chunks(response);
  }

  /**
   * Upgrades a request to a bidirectional byte stream. `peer` describes the remote end. Throws like
   * {@link send}.
   */
  async upgrade(request: ApiRequest): Promise<{ readonly connection: Duplex; readonly peer: string }> {
    const response = await this.#roundTrip({ ...request, isUpgrade: true });
    const { statusCode = 0, socket, headers } = response;
    if (statusCode !== 101) throw errorOfResponse(statusCode, await textOf(this.#chunks(response)));
    return { connection: socket, peer: decodeURIComponent(String(headers[peerHeader] ?? "")) };
  }

  /** Streams the response body. Breaking out of the loop closes the connection. */
  async *#chunks(response: http.IncomingMessage): AsyncGenerator<Buffer> {
    try {
      for await (const chunk of response) yield chunk;
    } catch (error) {
      throw this.#failure(error);
    }
  }

  async #roundTrip(request: ApiRequest): Promise<http.IncomingMessage> {
    for (let attempt = 0; ; attempt++) {
      const outgoing = this.#request(request);
      try {
        return await responseTo(outgoing);
      } catch (error) {
        // Unlike TCP, a Unix socket with a full backlog fails immediately (EAGAIN in connect(2)).
        if (systemCodeOf(error) !== "EAGAIN" || attempt >= backlogRetries) throw this.#failure(error);
        await delay(backlogRetryMs);
      }
    }
  }

  #request(request: ApiRequest): http.ClientRequest {
    const body = request.Body === undefined ? undefined : Buffer.from(JSON.stringify(request.Body));
    const outgoing = http.request({
      ...this.#connectionOptions(),
      method: request.Method,
      path: request.Path,
      headers: {
        ...(body && { "Content-Type": "application/json", "Content-Length": body.length }),
        ...(request.isUpgrade && upgradeHeaders),
      },
      signal: this.#signal,
    });
    return outgoing.end(body);
  }

  /** Connections bypass the HTTP agent, which adds 5 ms to a 100 ms CLI command. */
  #connectionOptions(): http.RequestOptions {
    const server = this.#server;
    if ("connect" in server) return { createConnection: connectVia(server.connect, this.#signal) };
    return { createConnection: () => net.connect(permittedSocket(server.socketPath)) };
  }

  #failure(error: unknown): WeftError {
    if (isWeftError(error)) return error;
    const signal = this.#signal;
    if (signal?.aborted)
      return new WeftError("ABORTED", `aborted: ${messageOf(signal.reason)}`, { cause: signal.reason });
    const server = this.#server;
    if (!("connect" in server) && isConnectError(error)) return connectFailure(server.socketPath, error);
    const subject = `the daemon at ${"connect" in server ? server.name : server.socketPath}`;
    return new WeftError(
      "RESPONSE_LOST",
      `lost connection to ${subject} before it responded. The request may or may not have taken effect`,
      { cause: error },
    );
  }
}

function connectFailure(path: string, cause: unknown): WeftError {
  const subject = `the daemon at ${path}`;
  const init = { cause, details: { socketPath: path } };
  const code = systemCodeOf(cause);
  if (code === "EACCES" || code === "EPERM") {
    const message = `permission denied while connecting to ${subject}. ${howToGetAccess(path)}`;
    return new WeftError("DAEMON_FORBIDDEN", message, init);
  }
  const message =
    code === "EAGAIN"
      ? `${subject} has too many pending connections. Try again later`
      : `cannot reach ${subject}. ${missingDaemonAdvice(path)}`;
  return new WeftError("DAEMON_UNREACHABLE", message, init);
}

function missingDaemonAdvice(socket: string): string {
  if (process.platform !== "linux") return `The daemon requires Linux. ${remoteHostAdvice}`;
  if (isClientOnly() && !hasSystemdUnit(socket))
    return `This installation has no daemon. ${remoteHostAdvice}`;
  return `If it is not running, ${howToStart(socket)}`;
}

/** Builds a `createConnection` callback that honors `signal`, which Node ignores until connected. */
function connectVia(
  connect: () => Promise<Duplex>,
  signal: AbortSignal | undefined,
): NonNullable<http.RequestOptions["createConnection"]> {
  return (_options, done) => {
    // Node's typings require a stream alongside the error, but it is never used.
    const fail = done as (error: Error) => void;
    const abort = () => fail(signal?.reason);
    signal?.addEventListener("abort", abort);
    void connect()
      .then((stream) => {
        if (!signal?.aborted) return done(null, stream);
        stream.destroy();
        abort();
      }, fail)
      .finally(() => signal?.removeEventListener("abort", abort));
    return undefined;
  };
}

/** Resolves once the response headers arrive. Later errors surface while reading the body. */
function responseTo(outgoing: http.ClientRequest): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    outgoing.on("response", resolve);
    outgoing.on("upgrade", (response, socket, head) => {
      socket.on("error", () => {}); // the reader will see `close`
      socket.unshift(head);
      resolve(response);
    });
    outgoing.on("error", reject);
  });
}

/** Whether the connection attempt failed, meaning that the request was never sent. */
function isConnectError(error: unknown): boolean {
  return error instanceof Error && "syscall" in error && error.syscall === "connect";
}

/**
 * Converts an error response back into the WeftError that the daemon threw. If a newer daemon sends an
 * unknown code, returns INVALID_RESPONSE with the same message and puts the original code in the details.
 */
export function errorOfResponse(status: number, text: string): WeftError {
  const body: Readonly<Record<string, unknown>> = Object(tryParseJson(text));
  const { message, code } = body;
  if (typeof message !== "string" || typeof code !== "string")
    return new WeftError(
      "INVALID_RESPONSE",
      `the daemon returned HTTP status ${status} with no error message`,
    );
  const details = typeof body.details === "object" ? { ...body.details } : {};
  if (isErrorCode(code)) return new WeftError(code, message, { details });
  return new WeftError("INVALID_RESPONSE", message, { details: { ...details, code, status } });
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(errorCatalog, code);
}
