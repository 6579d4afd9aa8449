// Requests with the header `Upgrade` (RFC 9110 §7.8). They pass the same guard, admission and checks as all others.
import { type IncomingMessage, ServerResponse } from "node:http";
import { WeftError } from "../../core/index.ts";
import { peerHeader, upgradeProtocol } from "../channel-protocol.ts";
import type { Upgrade } from "../host-service.ts";
import { type Exchange, hasBody } from "./checked-request.ts";
import type { AnswerShape } from "./route.ts";
import { expectStream } from "./tls-handshake.ts";

/** The requests whose connections Node's parser has left. */
const upgrading = new WeakSet<IncomingMessage>();

/**
 * Returns the answer to a request that asks for an upgrade, for which Node makes none. Unless it is {@link switchProtocols}, it closes
 * the connection. `head` is what has followed the request. Returns undefined for a client that did not wait for its last answer.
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
    return void socket.destroy(); // another answer has the socket
  }
  upgrading.add(incoming);
  socket.unshift(head);
  socket.once("end", () => socket.destroy()); // as Node does: a client that ends its half has gone
  outgoing.shouldKeepAlive = false;
  outgoing.once("finish", () => {
    socket.end();
    setTimeout(() => socket.destroy(), lingerMs).unref(); // no limit of the server counts for this connection any more
  });
  return outgoing;
}

/** Throws INVALID_REQUEST if a route needs an upgrade that the request does not ask for, and for a body that Node no longer reads. */
export function checkUpgrade(exchange: Exchange | undefined, answer: AnswerShape): void {
  if (exchange === undefined) return;
  const { incoming } = exchange;
  const isUpgrading = upgrading.has(incoming);
  if (isUpgrading && hasBody(incoming))
    throw new WeftError(
      "INVALID_REQUEST",
      "invalid request: a request with a body cannot have the header Upgrade",
    );
  if (answer.kind === "upgrade" && !(isUpgrading && incoming.headers.upgrade === upgradeProtocol))
    throw new WeftError(
      "INVALID_REQUEST",
      `invalid request: it needs the headers "Connection: Upgrade" and "Upgrade: ${upgradeProtocol}"`,
    );
}

/** Answers with status 101, and hands the connection over. Destroys the connection when `signal` fires. */
export function switchProtocols(
  { incoming, outgoing }: Exchange,
  upgrade: Upgrade,
  signal: AbortSignal,
): void {
  const { socket } = incoming;
  outgoing.writeHead(101, {
    Connection: "Upgrade",
    Upgrade: upgradeProtocol,
    [peerHeader]: encodeURIComponent(upgrade.peer),
  });
  outgoing.flushHeaders();
  expectStream(socket);
  if (signal.aborted) socket.destroy();
  signal.addEventListener("abort", () => socket.destroy());
  upgrade.take(socket);
}
