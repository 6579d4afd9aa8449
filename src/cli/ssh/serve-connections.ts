import { createWriteStream } from "node:fs";
import type { ServerHttp2Stream } from "node:http2";
import net from "node:net";
import type { Readable, Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { howToGetAccess, howToStart, permittedSocket, systemCodeOf, UnnamedFile } from "../../core/index.ts";
import {
  adviceHeader,
  connectionOver,
  errnoHeader,
  fileRoute,
  greeting,
  isDenied,
  loadHttp2,
  pathHeader,
  sessionOptions,
  sessionWindowBytes,
  socketRoute,
} from "./protocol.ts";

/** Runs on the remote host. Proxies connections from the SSH session to `socket` until `input` ends. */
export async function serveConnections(socket: string, input: Readable, output: Writable): Promise<void> {
  const files: UnnamedFile[] = [];
  const server = loadHttp2().createServer(sessionOptions);
  server.on("session", (session) => session.setLocalWindowSize(sessionWindowBytes));
  server.on("stream", (stream: ServerHttp2Stream, { ":path": route }) => {
    stream.on("error", () => {}); // canceled by the client; "close" follows
    if (route === socketRoute) connect(stream, socket);
    else if (route === fileRoute) void receiveFile(stream, files);
    else stream.respond({ ":status": 404 }, { endStream: true });
  });
  output.write(greeting);
  const connection = connectionOver(input, output);
  server.emit("connection", connection);
  try {
    await finished(input, { writable: false });
  } finally {
    connection.destroy();
    for (const file of files) file.close();
  }
}

function connect(stream: ServerHttp2Stream, path: string): void {
  const socket = net.connect({ path: permittedSocket(path), allowHalfOpen: true });
  stream.on("close", () => socket.destroy());
  socket.on("connect", () => {
    if (stream.closed) return;
    stream.respond({ ":status": 200 });
    stream.pipe(socket).pipe(stream);
  });
  socket.on("error", (error) => {
    if (!stream.headersSent) {
      const advise = isDenied(systemCodeOf(error)) ? howToGetAccess : howToStart;
      return sendError(stream, error, advise(path));
    }
    // The daemon closed while the client was still sending. Flush its response before closing.
    stream.end(() => stream.close());
  });
}

async function receiveFile(stream: ServerHttp2Stream, files: UnnamedFile[]): Promise<void> {
  try {
    const file = new UnnamedFile("");
    files.push(file);
    await finished(stream.pipe(createWriteStream(file.path)));
    stream.respond({ ":status": 200, [pathHeader]: file.path }, { endStream: true });
  } catch (error) {
    sendError(stream, error, "");
  }
}

function sendError(stream: ServerHttp2Stream, error: unknown, advice: string): void {
  if (stream.closed) return;
  const errno = error instanceof Error && "code" in error ? String(error.code) : "";
  stream.respond({ ":status": 502, [errnoHeader]: errno, [adviceHeader]: advice }, { endStream: true });
}
