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
} from "../api/index.ts";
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
} from "../core/index.ts";

/** The container at the end of a channel. */
export interface ChannelTarget {
  /** Starts another program. It gets a terminal if `terminal` is given. */
  exec(request: ExecCreate, terminal: TerminalSize | undefined): Promise<AttachedProcess>;
  /** Connects to the container's own command. */
  attach(request: ChannelAttach): Promise<AttachedProcess>;
  /** Connects to a TCP port of the container. Each direction can end by itself. */
  connect(port: number): Promise<Socket>;
}

/** The streams of a process, by their paths. The client opens them before it asks for the process. */
type ProcessStreams = Map<string, ServerHttp2Stream>;

/** How often the daemon sends something on an idle channel, in ms. Only then TCP notices that the other host is gone. */
const pingEveryMs = 15_000;
/** The most bytes of the messages about one process. Linux starts no program with more than 2 MiB of arguments by default. */
const mostControlBytes = 4 * 1024 * 1024;

/** Answers the requests in a channel until its connection closes; see docs/internals/channels.md. */
export function serveChannel(connection: Duplex, target: ChannelTarget, clock: Clock): void {
  // Loaded here, because most daemons never serve a channel.
  const session = process.getBuiltinModule("node:http2").performServerHandshake(connection, channelOptions);
  const closed = new AbortController();
  const streams: ProcessStreams = new Map();
  session.on("error", () => {}); // `close` follows
  session.once("close", () => connection.destroy());
  connection.once("end", () => connection.destroy()).once("close", () => closed.abort());
  session.on("stream", (stream, { ":path": path = "" }) => {
    stream.on("error", () => {}); // as above
    answer(stream, path, target, streams).catch((error: unknown) =>
      finish(stream, statusOf(error), errorBody(error)),
    );
  });
  widenWindow(session);
  keepAlive(session, clock, closed.signal).catch(() => {}); // the channel has closed
}

async function answer(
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
    throw new WeftError("ROUTE_NOT_FOUND", `a channel has no path ${JSON.stringify(path)}`);
  const socket = await target.connect(port);
  if (!stream.closed && !stream.destroyed) stream.respond({ ":status": 200 });
  // A reset tells each end that the other did not end in order.
  splice(stream, socket, () => {
    stream.destroy(new Error("the connection broke"));
    resetSocket(socket);
  });
}

/** Starts the process that the first message asks for, passes its streams on, and answers with its exit status. */
async function runProcess<Request>(
  control: ServerHttp2Stream,
  streams: ProcessStreams,
  schema: z.ZodType<Request>,
  start: (request: Request) => Promise<AttachedProcess>,
): Promise<void> {
  const [stdout, stderr] = [streams.get(channelPaths.stdio), streams.get(channelPaths.stderr)];
  streams.clear();
  if (stdout === undefined || stderr === undefined)
    throw invalid(`${channelPaths.stdio} and ${channelPaths.stderr} have to come first`);
  const gone = new Promise<void>((resolve) => control.once("close", resolve));
  const messages = linesOf(limited(control));
  try {
    const process = await start(parse(schema, (await messages.next()).value ?? ""));
    const done = Promise.all([process.exitStatus(), sendOutput(process, { stdout, stderr })]);
    process.input.on("error", () => stdout.resume()); // the process takes no more input, and the client must not wait for that
    copyStream(stdout, process.input);
    obey(process, messages).catch((error: unknown) => finish(control, statusOf(error), errorBody(error)));
    void Promise.race([gone, done])
      .finally(() => process.leave())
      .catch(() => {}); // the client gets the error of `done` below, and has gone before any other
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
    if (!target.writable) return;
    if (!target.write(text)) await drained(target);
  }
}

/** Passes the client's signals and sizes on. Throws INVALID_REQUEST. */
async function obey(process: AttachedProcess, messages: AsyncIterable<string>): Promise<void> {
  for await (const line of messages) {
    const message = parse(ChannelControl, line);
    try {
      await ("Signal" in message ? process.kill(message.Signal) : process.resize(message.Size));
    } catch {
      // The process has just ended, and the client gets its exit status.
    }
  }
}

/** Yields a stream's chunks, and leaves it open for the answer. Throws INVALID_REQUEST if it has too many bytes. */
async function* limited(stream: ServerHttp2Stream): AsyncIterable<Buffer> {
  let bytes = 0;
  for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
    bytes += chunk.length;
    if (bytes > mostControlBytes) throw invalid(`it has more than ${mostControlBytes} bytes`);
    yield chunk;
  }
}

function parse<T>(schema: z.ZodType<T>, line: string): T {
  try {
    return schema.parse(JSON.parse(line));
  } catch (error) {
    throw invalid(error instanceof SyntaxError ? "a message is not JSON" : messageOf(error));
  }
}

function invalid(problem: string): WeftError {
  return new WeftError("INVALID_REQUEST", `invalid request: ${problem}`);
}

/** Answers with one JSON document, unless the request has an answer or the client has gone. */
function finish(stream: ServerHttp2Stream, status: number, body: unknown): void {
  if (stream.headersSent || stream.closed || stream.destroyed) return;
  stream.respond({ ":status": status });
  stream.end(JSON.stringify(body));
}

/** Does not wait for the answers, because a client whose output goes to a pager may stand still for hours. */
async function keepAlive(session: ServerHttp2Session, clock: Clock, signal: AbortSignal): Promise<never> {
  for (;;) {
    await clock.sleep(pingEveryMs, signal);
    session.ping(() => {});
  }
}
