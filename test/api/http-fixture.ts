import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { WeftClient } from "../../src/api/client/index.ts";
import { type HostService, type HttpOptions, type HttpServer, serveHttp } from "../../src/api/index.ts";
import { peerUid } from "../../src/linux/kernel/index.ts";

export interface LogLine {
  readonly level: "debug" | "info" | "error";
  readonly fields: Readonly<Record<string, unknown>>;
  readonly message: string;
}

/** A per-test server on its own socket. */
export interface TestServer {
  readonly socketPath: string;
  readonly server: HttpServer;
  readonly client: WeftClient;
  readonly log: LogLine[];
}

export interface RawResponse {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly text: string;
}

/** Runs `test` with a server for `service`, then closes the server and removes its directory. */
export async function withServer(
  service: HostService,
  test: (server: TestServer) => Promise<void>,
  options: Partial<HttpOptions> = {},
): Promise<void> {
  await withDir(async (dir) => {
    const socketPath = path.join(dir, "weft.sock");
    const log: LogLine[] = [];
    const server = await serveHttp(service, { socketPath, log: logTo(log), peerUid, ...options });
    try {
      await test({ socketPath, server, client: new WeftClient({ socketPath }), log });
    } finally {
      await server.close(0);
    }
  });
}

/** Runs `test` with a temporary directory. */
export async function withDir(test: (dir: string) => Promise<void>): Promise<void> {
  using dir = mkdtempDisposableSync(path.join(os.tmpdir(), "weft-api-"));
  await test(dir.path);
}

export function logTo(lines: LogLine[]): HttpOptions["log"] {
  const write = (level: LogLine["level"]) => (fields: LogLine["fields"], message: string) =>
    void lines.push({ level, fields, message });
  return { debug: write("debug"), info: write("info"), error: write("error") };
}

/** Sends a request with arbitrary headers and body using node:http. */
export function rawRequest(
  socketPath: string,
  method: string,
  target: string,
  body?: string | Buffer,
  headers: http.OutgoingHttpHeaders = {},
): Promise<RawResponse> {
  return new Promise((resolve, reject) => {
    const type =
      body === undefined
        ? {}
        : { "Content-Type": "application/json", "Content-Length": Buffer.byteLength(body) };
    const request = http.request({
      socketPath,
      method,
      path: target,
      headers: { ...type, ...headers },
      agent: false,
    });
    request.on("error", reject);
    request.on("response", (response) => {
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.on("error", reject);
      response.on("end", () =>
        resolve({
          status: response.statusCode ?? 0,
          headers: response.headers,
          text: Buffer.concat(chunks).toString(),
        }),
      );
    });
    request.end(body);
  });
}

/** Reads from `socket` until the peer closes it. */
export function readToEnd(socket: net.Socket): Promise<string> {
  return new Promise((resolve) => {
    let text = "";
    socket.on("data", (chunk) => {
      text += chunk;
    });
    socket.on("error", () => {}); // ignore a late reset
    socket.on("end", () => resolve(text));
    socket.on("close", () => resolve(text));
  });
}

export function connectTo(socketPath: string): Promise<net.Socket> {
  return new Promise((resolve, reject) => {
    const socket = net.connect(socketPath);
    socket.once("connect", () => resolve(socket));
    socket.once("error", reject);
  });
}

/**
 * Writes `chunk` repeatedly until a response arrives or the total reaches `bytes`. Returns how many bytes the
 * kernel accepted.
 */
export async function sendUntilRejected(
  socket: net.Socket,
  {
    chunk,
    bytes,
    response,
  }: { readonly chunk: Buffer; readonly bytes: number; readonly response: Promise<string> },
): Promise<number> {
  let rejected = false;
  void response.then(() => {
    rejected = true;
  });
  for (let sent = 0; !rejected && sent < bytes; sent += chunk.length)
    if (!socket.write(chunk)) await Promise.race([once(socket, "drain").catch(() => {}), response]);
  return socket.bytesWritten - socket.writableLength;
}
