import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { dirname } from "node:path";
import { type ZodType, z } from "zod";
import { claimSocketPath, listenOnPath } from "../../api/index.ts";
import { messageOf, readText, WeftError } from "../../core/index.ts";

/** A Docker plugin method: its request schema and handler. */
export interface PluginMethod {
  readonly schema: ZodType;
  readonly handle: (message: never) => unknown;
}

/** Pairs a request schema with a matching typed handler. */
export function method<T>(schema: ZodType<T>, handle: (message: T) => unknown): PluginMethod {
  return { schema, handle: handle as PluginMethod["handle"] }; // only ever called with the schema's output
}

/** Maximum request size. Docker's requests are a few kilobytes. */
const maxRequestBytes = 1_000_000;
/** Restrict the socket to root, which Docker runs as. */
const access = { mode: 0o600, group: "", groupFile: "/dev/null" } as const;
const backlog = 511;
/** SD_LISTEN_FDS_START from systemd/sd-daemon.h. */
const listenFdsStart = 3;
/** The name of the socket in packaging/systemd/weft-docker.socket. */
const socketName = "docker";
const mediaType = "application/vnd.docker.plugins.v1.2+json";

/**
 * Serves Docker's plugin protocol on a Unix socket (docs.docker.com/engine/extend/plugin_api). Docker
 * discovers plugins by name in /run/docker/plugins. Returns a function that stops the server.
 */
export async function servePlugin(
  socketPath: string,
  methods: Readonly<Record<string, PluginMethod>>,
): Promise<() => Promise<void>> {
  const inFlight = new Map<IncomingMessage, Promise<void>>();
  // Never close idle connections. A request can race with the close, and Docker retries it without its body.
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    inFlight.set(
      request,
      handle(methods, request, response).finally(() => inFlight.delete(request)),
    );
  });
  const inherited = inheritedSocket(socketName);
  let removeFile = () => {};
  if (inherited === undefined) {
    mkdirSync(dirname(socketPath), { recursive: true, mode: 0o755 });
    await claimSocketPath(socketPath);
    removeFile = await listenOnPath(server, socketPath, access, backlog);
  } else await once(server.listen({ fd: inherited }), "listening");
  return () => {
    removeFile();
    return closeServer(server, inFlight);
  };
}

/** Returns the fd of the named systemd-activated socket, if any (sd_listen_fds_with_names(3)). */
function inheritedSocket(name: string): number | undefined {
  const { LISTEN_PID, LISTEN_FDS, LISTEN_FDNAMES = "" } = process.env;
  if (Number(LISTEN_PID) !== process.pid) return undefined;
  const index = LISTEN_FDNAMES.split(":").indexOf(name);
  return index >= 0 && index < Number(LISTEN_FDS) ? listenFdsStart + index : undefined;
}

/** Waits only for fully received requests, so that a stalled client can't block shutdown. */
async function closeServer(
  server: Server,
  inFlight: ReadonlyMap<IncomingMessage, Promise<void>>,
): Promise<void> {
  const ended = new Promise((resolve) => server.close(resolve));
  for (const [request, done] of inFlight) if (request.complete) await done;
  server.closeAllConnections();
  await ended;
}

/** Handles a plugin request. Errors go in both `Err` (network plugins) and `Error` (IPAM plugins). */
async function handle(
  methods: Readonly<Record<string, PluginMethod>>,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const name = (request.url ?? "").slice(1);
  const found = Object.hasOwn(methods, name) ? methods[name] : undefined;
  if (found === undefined) {
    // Docker treats 404 as meaning that the plugin doesn't implement an optional method.
    response
      .writeHead(404, { "content-type": mediaType })
      .end(JSON.stringify({ Err: `weft does not implement ${name}` }));
    return;
  }
  let content: unknown;
  try {
    content = (await found.handle((await read(request, found.schema)) as never)) ?? {}; // validated
  } catch (error) {
    const text =
      error instanceof z.ZodError ? `invalid message: ${z.prettifyError(error)}` : messageOf(error);
    content = { Err: text, Error: text };
  }
  response.writeHead(200, { "content-type": mediaType }).end(JSON.stringify(content));
}

async function read(request: IncomingMessage, schema: ZodType): Promise<unknown> {
  const body = await readText(request, maxRequestBytes);
  if (body !== "") return schema.parse(JSON.parse(body));
  // Docker retries an interrupted request without its body. Defaults must not replace what the user asked for.
  if (schema.safeParse(undefined).success) return undefined;
  throw new WeftError("ENGINE", "weft restarted while handling Docker's request. Try again");
}
