import type { Socket as UdpSocket } from "node:dgram";
import type { Server, Socket } from "node:net";
import { familyOf, type IpAddress, messageOf, WeftError } from "../../core/index.ts";
import { processSockets, type SocketSource } from "./sockets.ts";
import {
  type DialOutcome,
  type SocketAddress,
  type Stream,
  type StreamEvents,
  socketAddressText,
  type Transport,
  type TransportEvents,
} from "./transport.ts";

/**
 * Requested size of the UDP receive buffer in bytes, as in memberlist (net_transport.go, udpRecvBufSize). The kernel
 * may grant less.
 */
const receiveBufferBytes = 2 << 20;
/** Limit of connections that other nodes have open. Further ones are refused. */
const maxConnections = 512;
/** Limit of bytes that wait because the kernel does not accept more packets. Beyond it, packets are dropped. */
const maxUnsentBytes = 4 << 20;
/** Limit of free ports to try, because a port that is free for UDP may be taken for TCP. */
const maxAttempts = 16;

/** Options of {@link openSocketTransport}. */
export interface SocketTransportInit {
  /** Port 0 selects a free port. */
  readonly bind: SocketAddress;
  /** What other nodes are told. Defaults to the bound address and port. Needed if the bound address is a wildcard. */
  readonly advertise?: { readonly address?: IpAddress; readonly port?: number };
  readonly sockets?: SocketSource;
}

/** Opens a UDP socket and a TCP server on the same port. Rejects with GOSSIP_UNREACHABLE when they cannot be bound. */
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
    udp.on("error", () => {}); // a packet could not be sent, which counts as lost
    udp.on("message", (packet, from) =>
      this.#events?.packet(packet, socketAddressOf(from.address, from.port)),
    );
    tcp.maxConnections = maxConnections;
    tcp.on("error", () => {}); // a connection could not be accepted
    tcp.on("connection", (socket) => this.#accept(socket));
    try {
      udp.setRecvBufferSize(receiveBufferBytes);
    } catch {
      // The kernel's default size has to do.
    }
  }

  start(events: TransportEvents): void {
    this.#events = events;
  }

  send({ address, port }: SocketAddress, packet: Buffer): void {
    if (!this.#isOpen || this.#udp.getSendQueueSize() > maxUnsentBytes) return;
    const target = this.#targetOf(address);
    // A packet can come from port 0, but Node throws if the answer goes there.
    if (target !== undefined && port !== 0) this.#udp.send(packet, port, target, ignore);
  }

  dial(to: SocketAddress, outcome: DialOutcome): () => void {
    const socket = this.#sockets.connect(to);
    this.#dialing.add(socket);
    socket.once("close", () => this.#dialing.delete(socket));
    let isAbandoned = false;
    socket.once("error", (error) => {
      if (!isAbandoned && this.#isOpen) outcome.failed(error.message);
      isAbandoned = true;
    });
    socket.once("connect", () => {
      // From now on the stream listens for errors.
      isAbandoned = true;
      this.#dialing.delete(socket);
      outcome.opened(this.#track(socket, to));
    });
    return () => {
      isAbandoned = true;
      // After an orderly close, the kernel would keep what the peer has not read. Node cannot reset in the other states.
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
   * Returns the address as this socket needs it: IPv4-mapped for an IPv6 socket. Returns undefined when an IPv4 socket
   * cannot reach an IPv6 address.
   */
  #targetOf(address: IpAddress): string | undefined {
    if (familyOf(address) === 4) return this.#isIpv6 ? `::ffff:${address}` : address;
    return this.#isIpv6 ? address : undefined;
  }
}

function ignore(): void {}

/** How long a peer may take to read the rest of an ended stream, in ms. */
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
    this.#socket.destroySoon(); // closes when all data is sent, even if the peer keeps the connection open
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

/** Parses an address that Node reports. IPv4-mapped IPv6 becomes IPv4, and a zone index ("%eth0") is removed. */
function socketAddressOf(text: string, port: number): SocketAddress {
  const plain = text.startsWith("::ffff:") && text.includes(".") ? text.slice(7) : text.replace(/%.*$/, "");
  return { address: plain as IpAddress, port };
}
