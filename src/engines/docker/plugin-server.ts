import { mkdirSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { dirname } from "node:path";
import { type ZodType, z } from "zod";
import { claimSocketPath, listening, listenOnPath } from "../../api/index.ts";
import { messageOf } from "../../core/index.ts";

/** A message of Docker's plugin protocol: the form of its content, and the function that answers it. */
export interface PluginMethod {
  readonly schema: ZodType;
  readonly answer: (message: never) => unknown;
}

/** Returns a {@link PluginMethod}. */
export function method<T>(schema: ZodType<T>, answer: (message: T) => unknown): PluginMethod {
  return { schema, answer: answer as PluginMethod["answer"] }; // the server calls it only with what the schema returns
}

/** The largest message, in bytes. Docker's have a few kilobytes. */
const largestMessage = 1_000_000;
/** Only root may use the socket, as Docker does. */
const access = { mode: 0o600, group: "", groupFile: "/dev/null" } as const;
/** Length of the queue of new connections. */
const backlog = 511;
/** SD_LISTEN_FDS_START of systemd/sd-daemon.h. */
const firstInherited = 3;
/** The name of the socket in systemd/weft-docker.socket. */
const socketName = "docker";
const mediaType = "application/vnd.docker.plugins.v1.2+json";

/**
 * Serves Docker's plugin protocol on a Unix socket (docs.docker.com/engine/extend/plugin_api). Docker finds plugins in
 * /run/docker/plugins by their names. Returns a function that ends the server.
 */
export async function servePlugin(
  socketPath: string,
  methods: Readonly<Record<string, PluginMethod>>,
): Promise<() => Promise<void>> {
  const answers = new Map<IncomingMessage, Promise<void>>();
  const server = createServer((request, response) => {
    answers.set(
      request,
      answer(methods, request, response).finally(() => answers.delete(request)),
    );
  });
  const inherited = inheritedSocket(socketName);
  let removeFile = () => {};
  if (inherited === undefined) {
    mkdirSync(dirname(socketPath), { recursive: true, mode: 0o755 });
    await claimSocketPath(socketPath);
    removeFile = await listenOnPath(server, socketPath, access, backlog);
  } else await listening(server, () => server.listen({ fd: inherited }));
  return () => {
    removeFile();
    return closed(server, answers);
  };
}

/**
 * Returns the descriptor of a socket that systemd holds open for this process, by its name (sd_listen_fds_with_names(3)).
 * Undefined if there is none.
 */
function inheritedSocket(name: string): number | undefined {
  const { LISTEN_PID, LISTEN_FDS, LISTEN_FDNAMES = "" } = process.env;
  if (Number(LISTEN_PID) !== process.pid) return undefined;
  const index = LISTEN_FDNAMES.split(":").indexOf(name);
  return index >= 0 && index < Number(LISTEN_FDS) ? firstInherited + index : undefined;
}

/** Answers the messages that have arrived whole. A client that stalls in the middle of one must not keep the daemon alive. */
async function closed(server: Server, answers: ReadonlyMap<IncomingMessage, Promise<void>>): Promise<void> {
  const ended = new Promise((resolve) => server.close(resolve));
  for (const [request, answered] of answers) if (request.complete) await answered;
  server.closeAllConnections();
  await ended;
}

/** Docker shows users the text of an error. The field has another name for addresses than for networks. */
async function answer(
  methods: Readonly<Record<string, PluginMethod>>,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const name = (request.url ?? "").slice(1);
  const found = Object.hasOwn(methods, name) ? methods[name] : undefined;
  if (found === undefined) {
    // Docker takes this status to mean that the plugin is older than an optional method.
    response
      .writeHead(404, { "content-type": mediaType })
      .end(JSON.stringify({ Err: `weft has no method ${name}` }));
    return;
  }
  let content: unknown;
  try {
    content = (await found.answer((await read(request, found.schema)) as never)) ?? {}; // the schema's
  } catch (error) {
    const text =
      error instanceof z.ZodError ? `invalid message: ${z.prettifyError(error)}` : messageOf(error);
    content = { Err: text, Error: text };
  }
  response.writeHead(200, { "content-type": mediaType }).end(JSON.stringify(content));
}

async function read(request: IncomingMessage, schema: ZodType): Promise<unknown> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of request) {
    size += (chunk as Buffer).length; // a request without an encoding yields buffers
    if (size > largestMessage) throw new Error(`the message is larger than ${largestMessage} bytes`);
    chunks.push(chunk as Buffer); // as above
  }
  return schema.parse(size === 0 ? {} : JSON.parse(Buffer.concat(chunks).toString()));
}
