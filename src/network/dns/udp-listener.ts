import { createSocket, type Socket } from "node:dgram";
import type { Ipv4Peer } from "../../linux/kernel/index.ts";
import type { DnsCounters } from "./counters.ts";
import { closeIfStillOwned, ownFd } from "./fd.ts";
import type { Reply, Respond } from "./responder.ts";
import { UdpBursts } from "./udp-bursts.ts";

/** Limit on forwarded responses queued behind a full send buffer. Any excess is dropped. */
const maxUnsentBytes = 1 << 20;
/**
 * Requested receive buffer size. The default of 208 KiB is too small for 200 concurrent queries, and a
 * dropped query stalls its client for seconds. The kernel charges about 800 bytes per queued query and caps
 * the buffer at twice net.core.rmem_max, which usually comes to 416 KiB.
 */
const receiveBufferBytes = 1 << 19;

/**
 * Serves DNS on `fd`, a bound IPv4 UDP socket. Takes ownership of `fd`; on failure, closes it and rejects
 * with the socket error. Returns a function that closes the socket and resolves once it is closed.
 *
 * Node's socket delivers the first datagram of a burst, and {@link UdpBursts} handles the rest with direct
 * system calls. Forwarded responses are sent through Node's socket.
 */
export async function listenUdp(
  fd: number,
  respond: Respond,
  counters: DnsCounters,
): Promise<() => Promise<void>> {
  const owned = ownFd(fd);
  const socket = createSocket({ type: "udp4", lookup: noLookup });
  const closed = new Promise<void>((resolve) => socket.once("close", resolve));
  try {
    await bind(socket, fd);
    socket.setRecvBufferSize(receiveBufferBytes);
  } catch (error) {
    socket.close();
    await closed;
    closeIfStillOwned(owned);
    throw error;
  }
  let open = true;
  socket.on("error", () => counters.dropped++); // one send failed; later ones may succeed
  const bursts = new UdpBursts(fd, {
    respond,
    counters,
    sendLater: (reply, to) => {
      if (open) send(socket, reply, to, counters);
    },
  });
  socket.on("message", (message, from) => bursts.handle(message, from));
  return () => {
    bursts.end();
    if (open) socket.close();
    open = false;
    return closed;
  };
}

function bind(socket: Socket, fd: number): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.once("error", reject);
    socket.once("listening", () => {
      socket.removeListener("error", reject);
      resolve();
    });
    socket.bind({ fd, exclusive: true });
  });
}

function send(socket: Socket, reply: Reply, to: Ipv4Peer, counters: DnsCounters): void {
  if (reply === undefined) return;
  if (socket.getSendQueueSize() > maxUnsentBytes) counters.dropped++;
  else socket.send(reply, to.port, to.address);
}

/** Bypasses Node's asynchronous name lookup, since destinations are always IP addresses. */
function noLookup(
  host: string,
  _options: unknown,
  callback: (error: null, address: string, family: 4) => void,
): void {
  callback(null, host, 4);
}
