import { readFile } from "node:fs/promises";
import type { RequestListener } from "node:http";
import type { Socket } from "node:net";
import { getRequestListener, type HttpBindings } from "@hono/node-server";
import { type Context, type Handler, Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { streamSSE } from "hono/streaming";
import { z } from "zod";
import type { WeftClient } from "../../../api/client/index.ts";
import { messageOf } from "../../../core/index.ts";
import { sanitize, sanitizedJson } from "../sanitize.ts";
import { callDaemon, type UiDeps } from "../watch/call-daemon.ts";
import { failureLog } from "../watch/failures.ts";
import { SnapshotWatch } from "../watch/snapshot-watch.ts";
import { addSecurityHeaders, rejectCrossSite, secretEquals } from "./guard.ts";
import { isFromSameUser } from "./socket-owner.ts";

/** The web UI's HTTP handler and entry URLs. */
export interface PageServer {
  readonly listener: RequestListener;
  /** The page's URL path, including the access token. */
  readonly path: string;
  /**
   * A single-use path that redirects to `path`. It keeps the token off the browser's command line, which
   * other users can read.
   */
  readonly ticketPath: string;
}

/** Creates the web UI server. It only queries the daemon while a page is open. */
export function servePage(deps: UiDeps): PageServer {
  const newSecret = () => Buffer.from(deps.random.bytes(16)).toString("hex");
  const [token, ticket] = [newSecret(), newSecret()];
  let isTicketUsed = false;

  const app = new Hono<{ Bindings: HttpBindings }>()
    .use(addSecurityHeaders, rejectCrossSite)
    .use(async (context, next) => {
      const [, given = ""] = context.req.path.split("/");
      if (secretEquals(given, token)) return next();
      if (isTicketUsed || !secretEquals(given, ticket) || !isFromSameUser(context.env.incoming.socket))
        return context.text("missing or invalid access token. Open the URL printed by weft ui", 403);
      isTicketUsed = true;
      return context.redirect(`/${token}/`);
    })
    .get("/:token", (context) => context.redirect(`/${token}/`))
    .get("/:token/", file("page.html", "text/html"))
    .get("/:token/page.js", file("page.js", "text/javascript"))
    .get("/:token/page.css", file("page.css", "text/css"))
    .get("/:token/page.svg", file("page.svg", "image/svg+xml"))
    .get("/:token/snapshot", snapshotStreams(deps))
    .get("/:token/matrix", (context) =>
      relay(deps, context, (client) => client.policyMatrix(context.req.query("network") ?? "")),
    )
    .get("/:token/failure-log", (context) =>
      relay(deps, context, (client) => failureLog(client, context.req.query("task") ?? "")),
    )
    .post(
      "/:token/trace",
      bodyLimit({
        maxSize: 4096,
        onError: (context) => context.text("source or destination name is too long", 413),
      }),
      async (context) => {
        const { data } = TraceForm.safeParse(await context.req.json().catch(() => undefined)); // fails validation
        if (data === undefined) return context.text("a trace requires a source and a destination", 400);
        return relay(deps, context, (client) => client.trace(data));
      },
    )
    .onError((error, context) => context.text(sanitize(messageOf(error)), 502));
  return {
    listener: getRequestListener(app.fetch, { overrideGlobalObjects: false }),
    path: `/${token}/`,
    ticketPath: `/${ticket}`,
  };
}

/** The trace fields that the browser may set. The daemon validates their values. */
const TraceForm = z.strictObject({
  From: z.string(),
  To: z.string(),
  Port: z.number().optional(),
  Protocol: z.enum(["tcp", "udp"]),
});

/** Serves a static asset. The build places assets next to this module's bundle. */
function file(name: string, type: string) {
  return async (context: Context) =>
    context.body(await readFile(new URL(name, import.meta.url), "utf8"), 200, {
      "Content-Type": `${type}; charset=utf-8`,
    });
}

async function relay(
  deps: UiDeps,
  context: Context,
  call: (client: WeftClient) => Promise<object>,
): Promise<Response> {
  const result = await callDaemon(deps, { timeoutMs: 120_000, signal: context.req.raw.signal }, call);
  return context.body(sanitizedJson(result), 200, { "Content-Type": "application/json" });
}

/** Each open tab adds load on the nodes and holds one of the browser's six connections per host. */
const maxPages = 4;

/** Serves map updates over SSE. Cleans up on socket close, because pipelined requests are never aborted. */
function snapshotStreams(deps: UiDeps): Handler<{ Bindings: HttpBindings }> {
  const pages = new Set<Socket>();
  return (context) => {
    const { socket, method } = context.env.incoming;
    if (method !== "GET" || socket.destroyed || pages.has(socket))
      return context.text("streams require GET and are limited to one per connection", 400);
    if (pages.size >= maxPages) return context.text("weft ui is open in too many tabs", 429);
    const closed = new AbortController();
    pages.add(socket);
    socket.once("close", () => {
      pages.delete(socket);
      closed.abort();
    });
    return streamSSE(context, (stream) =>
      sendSnapshot(deps, closed.signal, (data) => stream.writeSSE({ data })).finally(() => socket.destroy()),
    );
  };
}

/** Delay the first update: the initial layout depends on flows, which nodes take a second to report. */
const firstMessageMs = 1500;

/**
 * Sends a full snapshot, then only the changed fields, until `signal` fires. An update goes out every second even if it
 * is empty, so that the page can tell a quiet cluster from a stopped process.
 */
async function sendSnapshot(
  deps: UiDeps,
  signal: AbortSignal,
  send: (json: string) => Promise<void>,
): Promise<void> {
  const watch = new SnapshotWatch(deps, signal);
  const sent = new Set<string>();
  try {
    for (await deps.clock.sleep(firstMessageMs, signal); ; await watch.untilChanged()) {
      const fields = Object.entries(watch.snapshot()).map(
        ([name, value]) => `"${name}":${sanitizedJson(value)}`,
      );
      const changed = fields.filter((field) => !sent.has(field));
      sent.clear();
      for (const field of fields) sent.add(field);
      await send(`{${changed.join()}}`);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
