import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { familyOf } from "../../../core/index.ts";
import type { SocketAddress } from "./transport.ts";

/** Socket factory for a gossip node. The default is {@link processSockets}. */
export interface SocketSource {
  /** Returns a bound UDP socket. Rejects if binding fails. */
  udp(socketAddress: SocketAddress): Promise<UdpSocket>;
  /** Returns a listening TCP server. Rejects if binding fails. */
  tcp(socketAddress: SocketAddress): Promise<Server>;
  /** Starts a TCP connection and returns the socket without waiting. */
  connect(socketAddress: SocketAddress): Socket;
}

/** Opens sockets in the process's own network namespace. */
export const processSockets: SocketSource = {
  udp: bindUdp,
  async tcp({ address, port }) {
    const server = createServer({ noDelay: true });
    server.listen({ host: address, port, exclusive: true });
    await once(server, "listening");
    return server;
  },
  connect: ({ address, port }) => connect({ host: address, port, noDelay: true }),
};

async function bindUdp({ address, port }: SocketAddress): Promise<UdpSocket> {
  const socket = createSocket({ type: familyOf(address) === 6 ? "udp6" : "udp4", lookup });
  const listening = once(socket, "listening"); // before bind(), which emits the event synchronously
  socket.bind({ address, port, exclusive: true });
  try {
    await listening;
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}

/**
 * Bypasses DNS lookup, since destinations are always IP addresses. Node's default lookup costs an event-loop
 * iteration per packet.
 */
function lookup(
  address: string,
  _options: unknown,
  callback: (error: null, address: string, family: 4 | 6) => void,
): void {
  callback(null, address, familyOf(address));
}
