// HTTP upgrades (RFC 9110 §7.8), subject to the same limits and validation as other requests.
import { type IncomingMessage, ServerResponse } from "node:http";
import { WeftError } from "../../core/index.ts";
import { peerHeader, upgradeProtocol } from "../channel-protocol.ts";
import type { UpgradeHandler } from "../host-service.ts";
import { type HttpExchange, hasBody } from "./request-validation.ts";
import type { ResponseShape } from "./route.ts";

/** Upgrade requests, whose sockets Node has detached from its HTTP parser. */
const upgrading = new WeakSet<IncomingMessage>();

/**
 * Creates a ServerResponse for an upgrade request, since Node doesn't provide one. Any response other than
 * {@link switchProtocols} closes the connection. `head` holds the bytes that followed the request. Returns
 * undefined if an earlier request on the connection is still pending.
 */
export function responseToUpgrade(
  incoming: IncomingMessage,
  head: Buffer,
  lingerMs: number,
): ServerResponse | undefined {
  const { socket } = incoming;
  const outgoing = new ServerResponse(incoming);
  socket.on("error", () => {}); // `close` follows
  try {
    outgoing.assignSocket(socket);
  } catch {
    return void socket.destroy(); // a response is still pending
  }
  upgrading.add(incoming);
  socket.unshift(head);
  socket.once("end", () => socket.destroy()); // like Node, treat a half-close as a disconnect
  outgoing.shouldKeepAlive = false;
  outgoing.once("finish", () => {
    socket.end();
    setTimeout(() => socket.destroy(), lingerMs).unref(); // server timeouts no longer apply to this socket
  });
  return outgoing;
}

/**
 * Throws INVALID_REQUEST if the route requires an upgrade and the request has none, or if an upgrade request
 * has a body, which Node would not read.
 */
export function checkUpgrade(exchange: HttpExchange | undefined, response: ResponseShape): void {
  if (exchange === undefined) return;
  const { incoming } = exchange;
  const isUpgrading = upgrading.has(incoming);
  if (isUpgrading && hasBody(incoming))
    throw new WeftError("INVALID_REQUEST", "invalid request: an Upgrade request cannot have a body");
  if (response.kind === "upgrade" && !(isUpgrading && incoming.headers.upgrade === upgradeProtocol))
    throw new WeftError(
      "INVALID_REQUEST",
      `invalid request: the "Connection: Upgrade" and "Upgrade: ${upgradeProtocol}" headers are required`,
    );
}

/** Sends the 101 response and passes the connection to `upgrade`, destroying it when `signal` fires. */
export function switchProtocols(
  { incoming, outgoing }: HttpExchange,
  upgrade: UpgradeHandler,
  signal: AbortSignal,
): void {
  const { socket } = incoming;
  outgoing.writeHead(101, {
    Connection: "Upgrade",
    Upgrade: upgradeProtocol,
    [peerHeader]: encodeURIComponent(upgrade.peer),
  });
  outgoing.flushHeaders();
  if (signal.aborted) socket.destroy();
  signal.addEventListener("abort", () => socket.destroy());
  upgrade.take(socket);
}
