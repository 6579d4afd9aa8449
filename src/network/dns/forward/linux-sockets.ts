import { createSocket } from "node:dgram";
import { Socket } from "node:net";
import { compact, type Family, familyOf } from "../../../core/index.ts";
import { openTcpTo, openUdpTo, type SocketPeer, sendDatagram, sys } from "../../../linux/kernel/index.ts";
import { discardFd } from "../fd.ts";
import { Framer } from "../framing.ts";
import { maxTcpBytes } from "../protocol.ts";
import type { UpstreamSocket, UpstreamSocketEvents, UpstreamSockets } from "./exchange.ts";
import { portOf, type UpstreamServer } from "./upstream-server.ts";

/** Polling interval bounds. Only link-local servers are polled, and those usually reply quickly. */
const minPollMs = 1;
const maxPollMs = 50;
/** The polling interval, as a fraction of the time since the query was sent. */
const pollFactor = 1 / 4;
const maxDatagramBytes = 65_535;

/** Opens real sockets in the network namespace of each server. */
export const linuxSockets: UpstreamSockets = { udp: openUdp, tcp: openTcp };

function peerOf(server: UpstreamServer): SocketPeer {
  const { address, zone, source } = server;
  return { address, port: portOf(server), ...compact({ zone, source }) };
}

/** Reopens the namespace each time: a cached fd would keep it alive after its sandbox is deleted. */
function openUdp(server: UpstreamServer, query: Uint8Array, events: UpstreamSocketEvents): UpstreamSocket {
  const peer = peerOf(server);
  const fd = openUdpTo(server.netns, peer);
  try {
    sendDatagram(fd, query);
    return peer.zone === undefined ? readSocket(fd, familyOf(peer.address), events) : pollSocket(fd, events);
  } catch (error) {
    discardFd(fd);
    throw error;
  }
}

/** Reads responses through a Node socket, which takes ownership of `fd`. */
function readSocket(fd: number, family: Family, events: UpstreamSocketEvents): UpstreamSocket {
  const socket = createSocket(family === 4 ? "udp4" : "udp6");
  try {
    socket.bind({ fd, exclusive: true }); // also starts reading
  } catch (error) {
    socket.close();
    throw error;
  }
  let open = true;
  socket.on("message", (message) => {
    if (open) events.message(message);
  });
  socket.on("error", () => {
    if (open) events.failed();
  });
  return {
    close: () => {
      if (open) socket.close();
      open = false;
    },
  };
}

/**
 * Reads responses by polling, to work around a Node limitation. For a datagram from a link-local address,
 * Node resolves the interface index in the thread's network namespace instead of the socket's, and drops the
 * datagram if that fails. Closing the returned socket closes `fd`.
 */
function pollSocket(fd: number, events: UpstreamSocketEvents): UpstreamSocket {
  const sent = performance.now();
  let timer: NodeJS.Timeout | undefined;
  const close = () => {
    if (timer === undefined) return;
    clearTimeout(timer);
    timer = undefined;
    sys.close(fd);
  };
  const pollLater = () => {
    const delay = Math.min(maxPollMs, Math.max(minPollMs, (performance.now() - sent) * pollFactor));
    timer = setTimeout(poll, delay);
  };
  const poll = () => {
    const message = tryReceive(fd);
    if (message === undefined) pollLater();
    else if (message === "failed") events.failed();
    else {
      pollLater();
      events.message(message);
    }
  };
  pollLater();
  return { close };
}

const buffer = Buffer.allocUnsafeSlow(maxDatagramBytes);

/** Returns the next datagram, or undefined if none has arrived. */
function tryReceive(fd: number): Uint8Array | "failed" | undefined {
  try {
    const length = sys.recvNow(fd, buffer, `fd ${fd}`);
    return length === undefined ? undefined : Uint8Array.prototype.slice.call(buffer, 0, length);
  } catch {
    return "failed"; // ECONNREFUSED, ENETDOWN: no answer will come
  }
}

function openTcp(server: UpstreamServer, query: Uint8Array, events: UpstreamSocketEvents): UpstreamSocket {
  // Connect the socket ourselves: Node 26 can't reach link-local addresses in another network namespace.
  const socket = new Socket({ fd: openTcpTo(server.netns, peerOf(server)), readable: true, writable: true });
  const framer = new Framer(maxTcpBytes);
  let open = true;
  const close = () => {
    open = false;
    socket.destroy();
  };
  socket.on("data", (chunk: Buffer) => {
    framer.push(chunk);
    for (let frame = framer.next(); open && frame?.kind === "message"; frame = framer.next()) {
      events.message(frame.message);
    }
  });
  socket.on("error", () => {}); // "close" follows
  socket.on("close", () => {
    if (open) events.failed();
    open = false;
  });
  socket.write(Buffer.concat([Buffer.of(query.length >> 8, query.length & 0xff), query])); // one segment (RFC 7766 §8)
  return { close };
}
