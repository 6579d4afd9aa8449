import type { Server, Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { Clock } from "../../core/index.ts";
import { Quota } from "./quota.ts";

/** The most connections of machines without a valid certificate. A joining node needs two, for some ms each. */
const mostStrangers = 256;
/** The most connections with one certificate. A node has one for the records, one for heartbeats, and one for each request that runs. */
const mostOfNode = 64;
/** How long the list of the nodes' addresses counts, in ms. */
const addressesMs = 1000;

/**
 * Leaves room and time for every node, whatever strangers and other nodes do. When strangers have too many connections, the address
 * with the most loses its oldest one. So does a node that has too many. An address that belongs to no node gets only a few TLS
 * handshakes a second, because each costs about a millisecond.
 */
export function limitConnections(server: Server, clock: Clock, nodeAddresses: () => readonly string[]): void {
  const strangers = new Connections();
  const nodes = new Connections();
  const ofAddress = new Quota(clock, { perSecond: 10, burst: 50 });
  const ofAll = new Quota(clock, { perSecond: 100, burst: 500 });
  /** The last address of each node. Behind a NAT it is not the recorded one. */
  const sources = new Map<string, string>();
  let known = { time: Number.NEGATIVE_INFINITY, addresses: new Set<string>() };
  const isOfNode = (address: string) => {
    if (clock.monotonic() - known.time > addressesMs)
      known = { time: clock.monotonic(), addresses: new Set([...nodeAddresses(), ...sources.values()]) };
    return known.addresses.has(address);
  };

  server.on("connection", (socket: Socket) => {
    const address = sourceOf(socket);
    if (!isOfNode(address) && !(ofAddress.take(address) && ofAll.take(""))) return void socket.destroy();
    strangers.add(address, socket);
    if (strangers.size > mostStrangers) strangers.closeOldest(strangers.largest());
  });
  server.on("secureConnection", (socket: TLSSocket) => {
    if (!socket.authorized) return;
    const { subject, fingerprint256 } = socket.getPeerCertificate();
    const address = sourceOf(socket);
    strangers.delete(address, socket.remotePort);
    sources.set(String(subject.CN), address);
    known.addresses.add(address);
    // By certificate, so that a thief with a former one cannot close the node's own connections.
    if (nodes.add(fingerprint256, socket) > mostOfNode) nodes.closeOldest(fingerprint256);
  });
}

/** Returns the address of a connection's other end. An IPv4 address is written as such, also on a socket for both families. */
export function sourceOf({ remoteAddress = "" }: Socket): string {
  return remoteAddress.replace(/^::ffff:(?=.*\.)/, "");
}

/** Open connections in groups, the oldest of each group first. A TCP socket and its TLS socket count as the same. */
class Connections {
  readonly #groups = new Map<string, Map<string, Socket>>();
  size = 0;

  /** Returns the size of the group. */
  add(group: string, socket: Socket): number {
    const sockets = this.#groups.get(group) ?? new Map<string, Socket>();
    const end = `${sourceOf(socket)} ${socket.remotePort}`;
    if (!sockets.has(end)) this.size++;
    this.#groups.set(group, sockets.set(end, socket));
    socket.once("close", () => this.#remove(group, end));
    return sockets.size;
  }

  /** Forgets a connection in the group of its address. */
  delete(address: string, port: number | undefined): void {
    this.#remove(address, `${address} ${port}`);
  }

  largest(): string {
    return [...this.#groups].reduce((one, other) => (other[1].size > one[1].size ? other : one))[0];
  }

  closeOldest(group: string): void {
    const [oldest] = this.#groups.get(group) ?? [];
    if (oldest === undefined) return;
    this.#remove(group, oldest[0]);
    oldest[1].destroy();
  }

  #remove(group: string, end: string): void {
    const sockets = this.#groups.get(group);
    if (sockets?.delete(end)) this.size--;
    if (sockets?.size === 0) this.#groups.delete(group);
  }
}
