import type { Socket } from "node:net";
import type { Clock } from "../../core/index.ts";
import { Quota } from "../rpc/quota.ts";

/** The most connections of a pool on which no node was admitted yet. A joining node needs two, for some ms each. */
const maxWaiting = 256;
/** The most connections of a node. It has one for the records, one for heartbeats, and one for each request that runs. */
const maxOfNode = 64;
/** How long the list of the nodes' addresses counts, in ms. */
const addressesMs = 1000;

/** An address from which a node may connect, and whose quota it uses there. */
export interface NodeSource {
  readonly address: string;
  readonly holder: string;
}

/**
 * Leaves room and time for every node, whatever outsiders and other nodes do. When outsiders have too many connections, the address
 * with the most loses its oldest one. So does a node that has too many. A TLS handshake costs some milliseconds, so each node
 * gets only so many a second, and an address that belongs to no node only a few.
 */
export class ConnectionLimits {
  readonly #clock: Clock;
  readonly #sourcesOfNodes: () => readonly NodeSource[];
  /** The connections that are not admitted yet. Those from the nodes' addresses have their own pool, which outsiders cannot fill. */
  readonly #waiting = { fromNodes: new Connections(), fromOutsiders: new Connections() };
  readonly #ofNodes = new Connections();
  readonly #handshakes: Readonly<Record<"node" | "outsider" | "allOutsiders", Quota>>;
  /** The holders at each address. Behind a NAT there are several. */
  readonly #holders = new Map<string, Set<string>>();
  #holdersTime = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, sourcesOfNodes: () => readonly NodeSource[]) {
    this.#clock = clock;
    this.#sourcesOfNodes = sourcesOfNodes;
    this.#handshakes = {
      node: new Quota(clock, { perSecond: 100, burst: 1000 }),
      outsider: new Quota(clock, { perSecond: 10, burst: 50 }),
      allOutsiders: new Quota(clock, { perSecond: 100, burst: 500 }),
    };
  }

  /** Whether a new TCP connection gets a handshake. It waits until {@link admit}. */
  accepts(socket: Socket): boolean {
    const { node, outsider, allOutsiders } = this.#handshakes;
    const address = sourceOf(socket);
    // An address stays an outsider's too: a worker that claims another machine's address must not lock that machine out.
    const isFromNode = this.#holdersAt(address).some((holder) => node.take(holder));
    if (!isFromNode && !(outsider.take(address) && allOutsiders.take(""))) return false;
    const pool = isFromNode ? this.#waiting.fromNodes : this.#waiting.fromOutsiders;
    pool.add(address, socket);
    if (pool.size > maxWaiting) pool.closeOldest(pool.largest());
    return true;
  }

  /** Notes that a request of a node was admitted on a connection. `holder` names whose quota the request uses. */
  admit(socket: Socket, holder: string): void {
    const address = sourceOf(socket);
    if (!Object.values(this.#waiting).some((pool) => pool.delete(address, socket.remotePort))) return; // it was admitted before
    this.#note({ address, holder });
    // A thief at another address has another holder, so it cannot close the node's own connections. More keys give no more room.
    if (this.#ofNodes.add(holder, socket) > maxOfNode) this.#ofNodes.closeOldest(holder);
  }

  #holdersAt(address: string): readonly string[] {
    const time = this.#clock.monotonic();
    if (time - this.#holdersTime > addressesMs) {
      this.#holdersTime = time;
      this.#holders.clear();
      for (const source of this.#sourcesOfNodes()) this.#note(source);
    }
    return [...(this.#holders.get(address) ?? [])];
  }

  #note({ address, holder }: NodeSource): void {
    this.#holders.set(address, (this.#holders.get(address) ?? new Set<string>()).add(holder));
  }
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

  /** Forgets a connection in the group of its address. Returns whether it was there. */
  delete(address: string, port: number | undefined): boolean {
    return this.#remove(address, `${address} ${port}`);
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

  #remove(group: string, end: string): boolean {
    const sockets = this.#groups.get(group);
    if (sockets?.delete(end) !== true) return false;
    this.size--;
    if (sockets.size === 0) this.#groups.delete(group);
    return true;
  }
}
