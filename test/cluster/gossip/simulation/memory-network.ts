import type { Timers } from "../../../../src/cluster/gossip/environment.ts";
import { randomFraction } from "../../../../src/cluster/gossip/random.ts";
import type {
  DialCallbacks,
  SocketAddress,
  Stream,
  StreamEvents,
  Transport,
  TransportEvents,
} from "../../../../src/cluster/gossip/transport/index.ts";
import type { IpAddress, Random } from "../../../../src/core/index.ts";

/** Packet loss, duplication and delay on a {@link MemoryNetwork}. Can be changed at any time. */
export interface NetworkConditions {
  /** Packet loss rate, from 0 to 1. Streams lose segments at the same rate and retransmit them. */
  loss: number;
  /** Packet duplication rate, from 0 to 1. */
  duplication: number;
  /** Range of the random per-packet delay, in ms. Packets may be reordered. */
  delay: readonly [least: number, most: number];
}

/** Outbound traffic counters for one node. */
export interface TrafficCounters {
  packetsSent: number;
  packetBytesSent: number;
  streamBytesSent: number;
}

const defaults: NetworkConditions = { loss: 0, duplication: 0, delay: [1, 1] };

/**
 * Initial TCP retransmission timeouts in ms, for a SYN (RFC 6298 §2) and for a data segment (Linux's
 * TCP_RTO_MIN, include/net/tcp.h).
 */
const synTimeout = 1000;
const segmentTimeout = 200;

/** A simulated network for nodes in one process. By default, every packet arrives after 1 ms. */
export class MemoryNetwork {
  readonly timers: Timers;
  readonly conditions: NetworkConditions;
  readonly #random: Random;
  /** Keyed by address, then by port. */
  readonly #nodes = new Map<IpAddress, Map<number, MemoryTransport>>();
  #isBlocked: (from: SocketAddress, to: SocketAddress) => boolean = () => false;

  constructor(timers: Timers, random: Random, conditions: Partial<NetworkConditions> = {}) {
    this.timers = timers;
    this.#random = random;
    this.conditions = { ...defaults, ...conditions };
  }

  /** Creates a transport at `socketAddress`, replacing any existing one. */
  transport(socketAddress: SocketAddress): Transport & { readonly traffic: TrafficCounters } {
    const transport = new MemoryTransport(this, socketAddress);
    const ports = this.#nodes.get(socketAddress.address) ?? new Map<number, MemoryTransport>();
    ports.set(socketAddress.port, transport);
    this.#nodes.set(socketAddress.address, ports);
    return transport;
  }

  /** Partitions the network by dropping all traffic for which `isBlocked` returns true. */
  partition(isBlocked: (from: SocketAddress, to: SocketAddress) => boolean): void {
    this.#isBlocked = isBlocked;
  }

  /** Removes the partition. */
  heal(): void {
    this.#isBlocked = () => false;
  }

  isBlocked(from: SocketAddress, to: SocketAddress): boolean {
    return this.#isBlocked(from, to);
  }

  /** Sends a packet, subject to simulated loss and duplication. */
  sendPacket(from: SocketAddress, to: SocketAddress, packet: Buffer): void {
    if (this.#chance(this.conditions.loss) || this.#isBlocked(from, to)) return;
    this.#deliver(from, to, packet);
    if (this.#chance(this.conditions.duplication)) this.#deliver(from, to, packet);
  }

  /** Returns the delivery time of a stream segment in ms, including retransmissions. */
  segmentDelay(timeout = segmentTimeout): number {
    let delay = this.#delay();
    for (let wait = timeout; this.#chance(this.conditions.loss) && wait < 60_000; wait *= 2) delay += wait;
    return delay;
  }

  /**
   * Opens a stream to `to`. Across a partition, `outcome` is never called, as if a firewall dropped the
   * packets.
   */
  connect(from: MemoryTransport, to: SocketAddress, outcome: DialCallbacks): () => void {
    let isAbandoned = false;
    let opened: MemoryStream | undefined;
    const roundTrip = this.segmentDelay(synTimeout) + this.segmentDelay(synTimeout);
    const near = from.socketAddress;
    this.timers.after(roundTrip, () => {
      if (isAbandoned || !from.isOpen || this.#isBlocked(near, to) || this.#isBlocked(to, near)) return;
      const peer = this.#at(to);
      if (peer === undefined) return outcome.failed("connection refused");
      opened = new MemoryStream(this, near, to);
      const accepted = new MemoryStream(this, to, near);
      opened.peer = accepted;
      accepted.peer = opened;
      from.track(opened);
      outcome.opened(opened);
      peer.accept(accepted);
    });
    return () => {
      isAbandoned = true;
      opened?.destroy();
    };
  }

  remove(transport: MemoryTransport): void {
    const { address, port } = transport.socketAddress;
    if (this.#at(transport.socketAddress) === transport) this.#nodes.get(address)?.delete(port);
  }

  #at({ address, port }: SocketAddress): MemoryTransport | undefined {
    return this.#nodes.get(address)?.get(port);
  }

  #chance(probability: number): boolean {
    return probability > 0 && randomFraction(this.#random) < probability;
  }

  #delay(): number {
    const [min, max] = this.conditions.delay;
    return min === max ? min : min + randomFraction(this.#random) * (max - min);
  }

  #deliver(from: SocketAddress, to: SocketAddress, packet: Buffer): void {
    this.timers.after(this.#delay(), () => {
      if (!this.#isBlocked(from, to)) this.#at(to)?.receive(packet, from);
    });
  }
}

class MemoryTransport implements Transport {
  readonly socketAddress: SocketAddress;
  readonly traffic: TrafficCounters = { packetsSent: 0, packetBytesSent: 0, streamBytesSent: 0 };
  readonly #network: MemoryNetwork;
  readonly #streams = new Set<MemoryStream>();
  #events: TransportEvents | undefined;
  #isOpen = true;

  constructor(network: MemoryNetwork, socketAddress: SocketAddress) {
    this.#network = network;
    this.socketAddress = socketAddress;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  start(events: TransportEvents): void {
    this.#events = events;
  }

  send(to: SocketAddress, packet: Buffer): void {
    if (!this.#isOpen) return;
    this.traffic.packetsSent++;
    this.traffic.packetBytesSent += packet.length;
    this.#network.sendPacket(this.socketAddress, to, packet);
  }

  dial(to: SocketAddress, outcome: DialCallbacks): () => void {
    return this.#network.connect(this, to, outcome);
  }

  receive(packet: Buffer, from: SocketAddress): void {
    this.#events?.packet(packet, from);
  }

  accept(stream: MemoryStream): void {
    this.track(stream);
    if (this.#events === undefined) stream.destroy();
    else this.#events.stream(stream);
  }

  /** Counts the bytes sent on the stream and closes it when the transport closes. */
  track(stream: MemoryStream): void {
    this.#streams.add(stream);
    stream.onSent = (bytes) => {
      this.traffic.streamBytesSent += bytes;
    };
    stream.onClosed = () => this.#streams.delete(stream);
  }

  async close(): Promise<void> {
    this.#isOpen = false;
    this.#events = undefined;
    for (const stream of [...this.#streams]) stream.destroy();
    this.#network.remove(this);
  }
}

/**
 * One end of a simulated TCP connection. Data is delayed but stays in order. Data due to arrive during a
 * partition is lost.
 */
class MemoryStream implements Stream {
  readonly remote: SocketAddress;
  peer: MemoryStream | undefined;
  onSent: (bytes: number) => void = () => {};
  onClosed: () => void = () => {};
  readonly #network: MemoryNetwork;
  readonly #local: SocketAddress;
  #events: StreamEvents | undefined;
  #isOpen = true;
  /** When the latest write reaches the peer. Later writes never overtake it. */
  #arrivesAt = 0;

  constructor(network: MemoryNetwork, local: SocketAddress, remote: SocketAddress) {
    this.#network = network;
    this.#local = local;
    this.remote = remote;
  }

  listen(events: StreamEvents): void {
    this.#events = events;
  }

  write(bytes: Uint8Array): void {
    if (!this.#isOpen) return;
    this.onSent(bytes.length);
    const copy = Buffer.from(bytes);
    this.#deliver((peer) => peer.#events?.data(copy));
  }

  end(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.onClosed();
    this.#deliver((peer) => peer.#closedByPeer());
  }

  destroy(): void {
    this.end();
    this.#events = undefined;
  }

  #deliver(action: (peer: MemoryStream) => void): void {
    const { peer } = this;
    if (peer === undefined) return;
    const now = this.#network.timers.monotonic();
    this.#arrivesAt = Math.max(this.#arrivesAt, now + this.#network.segmentDelay());
    this.#network.timers.after(this.#arrivesAt - now, () => {
      if (!this.#network.isBlocked(this.#local, this.remote)) action(peer);
    });
  }

  #closedByPeer(): void {
    const events = this.#events;
    this.#events = undefined;
    if (this.#isOpen) {
      this.#isOpen = false;
      this.onClosed();
    }
    events?.closed();
  }
}
