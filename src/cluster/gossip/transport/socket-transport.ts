import type { Socket as UdpSocket } from "node:dgram";
import type { Server, Socket } from "node:net";
import { familyOf, type IpAddress, messageOf, WeftError } from "../../../core/index.ts";
import { processSockets, type SocketSource } from "./sockets.ts";
import {
  type DialCallbacks,
  type SocketAddress,
  type Stream,
  type StreamEvents,
  socketAddressText,
  type Transport,
  type TransportEvents,
} from "./transport.ts";

/** Requested size of the UDP receive buffer. The kernel may grant less. */
const receiveBufferBytes = 2 << 20;
/** Maximum number of concurrent inbound connections. Additional ones are rejected. */
const maxConnections = 512;
/** Maximum size of the UDP send queue. Packets are dropped beyond this limit. */
const maxUnsentBytes = 4 << 20;
/** How many ephemeral ports to try, since a port that is free for UDP may be in use for TCP. */
const maxAttempts = 16;

export interface SocketTransportInit {
  /** Port 0 selects a free port. */
  readonly bind: SocketAddress;
  /** Address advertised to peers. Defaults to the bound address and port; required for a wildcard bind. */
  readonly advertise?: { readonly address?: IpAddress; readonly port?: number };
  readonly sockets?: SocketSource;
}

/** Listens for UDP and TCP on the same port. Rejects with GOSSIP_UNREACHABLE if binding fails. */
export async function openSocketTransport(init: SocketTransportInit): Promise<Transport> {
  const { bind, advertise, sockets = processSockets } = init;
  for (let attempt = 1; ; attempt++) {
    try {
      const udp = await sockets.udp(bind);
      const { port } = udp.address();
      const tcp = await sockets.tcp({ address: bind.address, port }).catch((error: unknown) => {
        udp.close();
        throw error;
      });
      const socketAddress = { address: advertise?.address ?? bind.address, port: advertise?.port ?? port };
      return new SocketTransport(udp, tcp, socketAddress, sockets);
    } catch (cause) {
      if (bind.port === 0 && attempt < maxAttempts) continue;
      throw new WeftError(
        "GOSSIP_UNREACHABLE",
        `cannot listen on ${socketAddressText(bind)}: ${messageOf(cause)}`,
        {
          cause,
        },
      );
    }
  }
}

class SocketTransport implements Transport {
  readonly socketAddress: SocketAddress;
  readonly #udp: UdpSocket;
  readonly #tcp: Server;
  readonly #sockets: SocketSource;
  readonly #isIpv6: boolean;
  readonly #streams = new Set<SocketStream>();
  readonly #dialing = new Set<Socket>();
  #events: TransportEvents | undefined;
  #isOpen = true;

  constructor(udp: UdpSocket, tcp: Server, socketAddress: SocketAddress, source: SocketSource) {
    this.#udp = udp;
    this.#tcp = tcp;
    this.socketAddress = socketAddress;
    this.#sockets = source;
    this.#isIpv6 = udp.address().family === "IPv6";
    udp.on("error", () => {}); // treat a failed send as packet loss
    udp.on("message", (packet, from) =>
      this.#events?.packet(packet, socketAddressOf(from.address, from.port)),
    );
    tcp.maxConnections = maxConnections;
    tcp.on("error", () => {}); // ignore failed accepts
    tcp.on("connection", (socket) => this.#accept(socket));
    try {
      udp.setRecvBufferSize(receiveBufferBytes);
    } catch {
      // Fall back to the kernel's default size.
    }
  }

  start(events: TransportEvents): void {
    this.#events = events;
  }

  send({ address, port }: SocketAddress, packet: Buffer): void {
    if (!this.#isOpen || this.#udp.getSendQueueSize() > maxUnsentBytes) return;
    const target = this.#targetOf(address);
    // A packet can arrive from port 0, but Node throws if we reply to that port.
    if (target !== undefined && port !== 0) this.#udp.send(packet, port, target, ignore);
  }

  dial(to: SocketAddress, callbacks: DialCallbacks): () => void {
    const socket = this.#sockets.connect(to);
    this.#dialing.add(socket);
    socket.once("close", () => this.#dialing.delete(socket));
    let isAbandoned = false;
    socket.once("error", (error) => {
      if (!isAbandoned && this.#isOpen) callbacks.failed(error.message);
      isAbandoned = true;
    });
    socket.once("connect", () => {
      // The stream handles errors from here on.
      isAbandoned = true;
      this.#dialing.delete(socket);
      callbacks.opened(this.#track(socket, to));
    });
    return () => {
      isAbandoned = true;
      // Reset the connection, because after a graceful close the kernel would hold on to data the peer hasn't
      // read. Node can only reset a fully open socket.
      if (socket.connecting || socket.destroyed || socket.writableEnded) socket.destroy();
      else socket.resetAndDestroy();
    };
  }

  async close(): Promise<void> {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#events = undefined;
    for (const stream of [...this.#streams]) stream.destroy();
    for (const socket of [...this.#dialing]) socket.destroy();
    const udpClosed = new Promise<void>((resolve) => this.#udp.close(() => resolve()));
    const tcpClosed = new Promise<void>((resolve) => this.#tcp.close(() => resolve()));
    await Promise.all([udpClosed, tcpClosed]);
  }

  #accept(socket: Socket): void {
    const stream = this.#track(
      socket,
      socketAddressOf(socket.remoteAddress ?? "0.0.0.0", socket.remotePort ?? 0),
    );
    if (this.#events === undefined) stream.destroy();
    else this.#events.stream(stream);
  }

  #track(socket: Socket, remote: SocketAddress): SocketStream {
    const stream = new SocketStream(socket, remote);
    this.#streams.add(stream);
    socket.once("close", () => this.#streams.delete(stream));
    return stream;
  }

  /**
   * Converts an address to this socket's family, using the IPv4-mapped form on an IPv6 socket. Returns
   * undefined for an IPv6 address on an IPv4 socket.
   */
  #targetOf(address: IpAddress): string | undefined {
    if (familyOf(address) === 4) return this.#isIpv6 ? `::ffff:${address}` : address;
    return this.#isIpv6 ? address : undefined;
  }
}

function ignore(): void {}

/** How long a peer has to read the remaining data after we end a stream. */
const lingerMs = 10_000;

class SocketStream implements Stream {
  readonly remote: SocketAddress;
  readonly #socket: Socket;
  #events: StreamEvents | undefined;

  constructor(socket: Socket, remote: SocketAddress) {
    this.#socket = socket;
    this.remote = remote;
    socket.on("error", ignore); // "close" follows
    socket.on("data", (chunk: Buffer) => this.#events?.data(chunk));
    socket.once("end", () => this.#closed());
    socket.once("close", () => this.#closed());
  }

  listen(events: StreamEvents): void {
    this.#events = events;
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  end(): void {
    this.#socket.destroySoon(); // closes once flushed, even if the peer keeps its side open
    const deadline = setTimeout(() => this.#socket.destroy(), lingerMs).unref();
    this.#socket.once("close", () => clearTimeout(deadline));
  }

  destroy(): void {
    this.#events = undefined;
    this.#socket.destroy();
  }

  #closed(): void {
    const events = this.#events;
    this.#events = undefined;
    events?.closed();
  }
}

/** Normalizes an address from Node: unmaps IPv4-mapped IPv6 and strips the zone index ("%eth0"). */
function socketAddressOf(text: string, port: number): SocketAddress {
  const plain = text.startsWith("::ffff:") && text.includes(".") ? text.slice(7) : text.replace(/%.*$/, "");
  return { address: plain as IpAddress, port };
}
