import type { ServerHttp2Session, ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { z } from "zod";
import {
  ChannelAttach,
  ChannelControl,
  ChannelExec,
  channelOptions,
  channelPaths,
  type ExecCreate,
  errorBody,
  linesOf,
  statusOf,
  widenWindow,
} from "../../api/index.ts";
import { guardInput } from "../../containers/runtime/index.ts";
import {
  type AttachedProcess,
  type Clock,
  copyStream,
  drained,
  messageOf,
  resetSocket,
  splice,
  type TerminalSize,
  WeftError,
} from "../../core/index.ts";

/** The exec, attach and port-forward operations on one container. */
export interface ChannelTarget {
  /** Runs an additional process, with a TTY if `terminal` is given. */
  exec(request: ExecCreate, terminal: TerminalSize | undefined): Promise<AttachedProcess>;
  /** Attaches to the container's main process. */
  attach(request: ChannelAttach): Promise<AttachedProcess>;
  /** Connects to a TCP port in the container. The socket supports half-close. */
  connect(port: number): Promise<Socket>;
  /** Called when the channel has closed. */
  close?(): void;
}

/** A process's stdio streams, keyed by request path. The client opens them before exec or attach. */
type ProcessStreams = Map<string, ServerHttp2Stream>;

/** Keepalive interval. Without traffic, TCP never notices that the peer is gone. */
const pingIntervalMs = 15_000;
/** Total size limit for a process's control messages. Linux limits arguments to 2 MiB by default. */
const maxControlBytes = 4 * 1024 * 1024;

/** Serves exec, attach and port-forward requests over HTTP/2. See docs/internals/channels.md. */
export function serveChannel(connection: Duplex, target: ChannelTarget, clock: Clock): void {
  // Load node:http2 lazily, because most daemons never need it.
  const session = process.getBuiltinModule("node:http2").performServerHandshake(connection, channelOptions);
  const closed = new AbortController();
  const streams: ProcessStreams = new Map();
  session.on("error", () => {}); // `close` follows
  session.once("close", () => connection.destroy());
  connection.once("end", () => connection.destroy()).once("close", () => closed.abort());
  connection.once("close", () => target.close?.());
  session.on("stream", (stream, { ":path": path = "" }) => {
    stream.on("error", () => {}); // `close` follows
    handleStream(stream, path, target, streams).catch((error: unknown) =>
      finish(stream, statusOf(error), errorBody(error)),
    );
  });
  widenWindow(session);
  keepAlive(session, clock, closed.signal).catch(() => {}); // the channel has closed
}

async function handleStream(
  stream: ServerHttp2Stream,
  path: string,
  target: ChannelTarget,
  streams: ProcessStreams,
) {
  if (path === channelPaths.stdio || path === channelPaths.stderr) {
    streams.set(path, stream);
    return stream.respond({ ":status": 200 });
  }
  if (path === channelPaths.exec)
    return runProcess(stream, streams, ChannelExec, ({ Program, Size }) =>
      target.exec(Program, Program.Tty ? Size : undefined),
    );
  if (path === channelPaths.attach)
    return runProcess(stream, streams, ChannelAttach, (request) => target.attach(request));
  const port = path.startsWith(channelPaths.port) ? Number(path.slice(channelPaths.port.length)) : 0;
  if (!Number.isInteger(port) || port < 1 || port > 65_535)
    throw new WeftError("ROUTE_NOT_FOUND", `unknown stream path ${JSON.stringify(path)}`);
  const socket = await target.connect(port);
  if (!stream.closed && !stream.destroyed) stream.respond({ ":status": 200 });
  // Reset both sides so that neither mistakes the failure for a clean close.
  splice(stream, socket, () => {
    stream.destroy(new Error("connection lost"));
    resetSocket(socket);
  });
}

/** Starts the process described by the first message, relays its stdio, and sends its exit code. */
async function runProcess<Request extends ChannelExec | ChannelAttach>(
  control: ServerHttp2Stream,
  streams: ProcessStreams,
  schema: z.ZodType<Request>,
  start: (request: Request) => Promise<AttachedProcess>,
): Promise<void> {
  const [stdout, stderr] = [streams.get(channelPaths.stdio), streams.get(channelPaths.stderr)];
  streams.clear();
  if (stdout === undefined || stderr === undefined)
    throw invalid(`${channelPaths.stdio} and ${channelPaths.stderr} must be opened first`);
  const disconnected = new Promise<void>((resolve) => control.once("close", resolve));
  const messages = linesOf(limited(control));
  try {
    const request = parse(schema, (await messages.next()).value ?? "");
    const process = await start(request);
    const hasInput = !("Program" in request) || request.Program.OpenStdin;
    const guard = guardInput(process, hasInput ? process.pipedInput : undefined);
    const done = Promise.all([process.exitStatus(), sendOutput(process, { stdout, stderr })]);
    process.input.on("error", () => stdout.resume()); // stdin is closed, so discard input instead of blocking the client
    forwardControl(process, messages).catch((error: unknown) =>
      finish(control, statusOf(error), errorBody(error)),
    );
    void Promise.race([disconnected, done])
      .finally(() => guard.detach())
      .catch(() => {}); // `done` is awaited below; other errors occur after the client has left
    await guard.ready;
    copyStream(stdout, process.input);
    const [StatusCode] = await done;
    finish(control, 200, { StatusCode });
  } finally {
    stdout.end();
    stderr.end();
  }
}

async function sendOutput(
  process: AttachedProcess,
  targets: Readonly<Record<"stdout" | "stderr", ServerHttp2Stream>>,
): Promise<void> {
  for await (const { stream, text } of process.output()) {
    const target = targets[stream];
    if (!target.writable) continue; // only detach() may disconnect, since that also closes stdin
    if (!target.write(text)) await drained(target);
  }
}

/** Forwards the client's signals and terminal resizes to the process. Throws INVALID_REQUEST. */
async function forwardControl(process: AttachedProcess, messages: AsyncIterable<string>): Promise<void> {
  for await (const line of messages) {
    const message = parse(ChannelControl, line);
    try {
      await ("Signal" in message ? process.kill(message.Signal) : process.resize(message.Size));
    } catch {
      // The process just exited. The client will receive its exit code.
    }
  }
}

/** Reads a stream, leaving it open for the response. Throws INVALID_REQUEST above the size limit. */
async function* limited(stream: ServerHttp2Stream): AsyncIterable<Buffer> {
  let bytes = 0;
  for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
    bytes += chunk.length;
    if (bytes > maxControlBytes) throw invalid(`control stream exceeds ${maxControlBytes} bytes`);
    yield chunk;
  }
}

function parse<T>(schema: z.ZodType<T>, line: string): T {
  try {
    return schema.parse(JSON.parse(line));
  } catch (error) {
    throw invalid(error instanceof SyntaxError ? "message is not valid JSON" : messageOf(error));
  }
}

function invalid(problem: string): WeftError {
  return new WeftError("INVALID_REQUEST", `invalid request: ${problem}`);
}

/** Sends a JSON response, unless one was already sent or the client has disconnected. */
function finish(stream: ServerHttp2Stream, status: number, body: unknown): void {
  if (stream.headersSent || stream.closed || stream.destroyed) return;
  stream.respond({ ":status": status });
  stream.end(JSON.stringify(body));
}

/** Doesn't wait for ping ACKs, because a client piping into a pager may stall for hours. */
async function keepAlive(session: ServerHttp2Session, clock: Clock, signal: AbortSignal): Promise<never> {
  for (;;) {
    await clock.sleep(pingIntervalMs, signal);
    session.ping(() => {});
  }
}
