import type { RemoteRecord } from "../../cnm/index.ts";
import { type Id, type IpAddress, leastMtu, type Unsubscribe } from "../../core/index.ts";
import type { Announcement } from "../../drivers/index.ts";
import {
  type Environment,
  Keyring,
  lanProfile,
  Membership,
  NetworkDb,
  type SocketAddress,
  type TableChange,
  type Transport,
} from "../../gossip/index.ts";
import type { NodeRecord } from "../manager/records.ts";
import { longestEntry } from "../protocol.ts";
import { readEntry, writeEntry } from "./endpoint-entry.ts";
import { gossipShares } from "./gossip-shares.ts";

/** The input of {@link EndpointGossip}. */
export interface EndpointGossipInit {
  readonly node: Id;
  /** Where this host receives the packets of overlay networks. */
  readonly vtep: IpAddress;
  /** Returns this host's epoch now; see EncryptingHost. */
  readonly epoch: () => string;
  readonly transport: Transport;
  readonly environment: Environment;
  /** The keys of the cluster's gossip, the one to send with first. */
  readonly keys: readonly Uint8Array[];
  /** Whether the managers' records have a node with this name. */
  readonly isNode: (name: string) => boolean;
  /** Returns the id of the node that has this address in the records. */
  readonly nodeAt: (address: IpAddress) => string | undefined;
  /** Called when a node's entries on a network have changed, or are hidden or shown. `ended` is the key of an entry that was deleted. */
  readonly onChange: (network: Id, node: Id, ended?: string) => void;
  /** Called once for each entry that is no endpoint. */
  readonly onInvalid: (node: Id, why: string) => void;
}

const table = "endpoints";
/** The size of a UDP packet's content, in bytes, that passes every path with its headers (IPv6: 40, UDP: 8). */
const packetBudget = leastMtu.ipv6 - 40 - 8;
/** The most that the membership layer adds to a message of the database. */
const envelopeBytes = 50;
/** How the nodes find each other. */
export const membershipProfile = { ...lanProfile, packetBudget };
/** How the nodes share their endpoints. */
export const databaseOptions = {
  joinSettleTime: 10, // a container waits for it
  packetBytes: packetBudget - envelopeBytes,
  maxNameLength: 64,
  maxKeyLength: 64,
  maxValueBytes: longestEntry,
  maxTombstones: 8192,
  maxForeignNetworks: 512,
  maxParts: 8192, // a piece of a sync has fewer than 2000
  maxAttachments: 131_072, // so many fill a stream
  keepsDeletedValues: false, // only libnetwork needs them
  acceptsTable: (name: string) => name === table,
};
/** The most entries of a node on a network. Deleted ones do not count. */
const mostOfNode = 2048;

/** Tells the nodes on a network about this node's endpoints, and hears of theirs. */
export class EndpointGossip {
  readonly #init: EndpointGossipInit;
  readonly #keyring: Keyring;
  readonly #database: NetworkDb;
  readonly #membership: Membership;
  /** What was read of the entries, by their values. Every check of the host reads all entries. */
  readonly #known = new WeakMap<Uint8Array, RemoteRecord | string>();
  /** When a packet last came from each node's address, in ms of the monotonic clock. */
  readonly #heard = new Map<IpAddress, number>();
  #unwatch: Unsubscribe = () => {};

  constructor(init: EndpointGossipInit) {
    const { node: name, transport, environment, keys } = init;
    this.#init = init;
    this.#keyring = new Keyring(keys);
    this.#database = new NetworkDb(environment, {
      ...databaseOptions,
      hasRoomFor: (_node, owned) => owned < mostOfNode,
      // A node has to pay for an entry when it sends it. Otherwise it could store thousands while it counts as failed, and have all
      // of them read at once when it returns.
      onStore: (entry) => this.#read(entry),
    });
    this.#membership = new Membership({
      name,
      transport: toGossipPort(transport, (address) => {
        if (this.#heard.has(address)) this.#heard.set(address, environment.timers.monotonic());
      }),
      environment,
      keyring: this.#keyring,
      delegate: this.#database,
      profile: membershipProfile,
      hooks: {
        ...gossipShares(environment.timers, init.nodeAt),
        refuseAlive: (member) => {
          // Every node can make up members. A new node loses nothing: this node joins it when its record arrives.
          if (!init.isNode(member.name)) return "no record has this node";
          // Otherwise a worker could make this node connect to any server, such as a manager, which counts the connections.
          return member.port === this.#membership.socketAddress.port ? undefined : "it has another port";
        },
      },
    });
  }

  /** Starts to listen. The node is alone until it joins others. */
  start(): void {
    this.#membership.start();
    this.#database.start(this.#membership);
    this.#unwatch = this.#database.watch({ table }, (change) => this.#hear(change));
  }

  /** Joins the nodes at `others`, and all that they know. Throws GOSSIP_UNREACHABLE if none answers. */
  async join(others: readonly SocketAddress[]): Promise<void> {
    await this.#membership.join(others);
  }

  /** Whether the node has the addresses with which it gossips. */
  isAt({ address, vtep }: Pick<NodeRecord, "address" | "vtep">): boolean {
    return this.#membership.socketAddress.address === address && this.#init.vtep === vtep;
  }

  /** Returns where a node is, as gossip last heard. */
  addressOf(node: Id): IpAddress | undefined {
    return this.#membership.member(node)?.address;
  }

  /** Replaces the keys. The first one is to send with. */
  useKeys(keys: readonly Uint8Array[]): void {
    for (const key of keys) this.#keyring.install(key);
    const [first] = keys;
    if (first !== undefined) this.#keyring.use(first);
    for (const former of this.#keyring.keys)
      if (!keys.some((key) => Buffer.compare(key, former) === 0)) this.#keyring.remove(former);
  }

  /** Whether a node answers. */
  isAlive(node: Id): boolean {
    return node === this.#init.node || this.#membership.member(node)?.state === "alive";
  }

  get counters(): Membership["counters"] {
    return this.#membership.counters;
  }

  /** Resolves with whether a node answers one ping by UDP, without the help of other nodes. */
  ping({ id, address }: Pick<NodeRecord, "id" | "address">): Promise<boolean> {
    if (!this.#heard.has(address)) this.#heard.set(address, Number.NEGATIVE_INFINITY);
    return this.#membership.ping({ ...this.#membership.socketAddress, address }, id);
  }

  /** Returns when a packet last came from an address that {@link ping} has tried, in ms of the monotonic clock. */
  lastPacketFrom(address: IpAddress): number | undefined {
    return this.#heard.get(address);
  }

  /** Whether gossip has heard a node, and has given it up since. Its entries are hidden then. */
  hasFailed(node: Id): boolean {
    return this.#database.stateOf(node) === "failed";
  }

  /** Begins to hear of a network's endpoints. Resolves when another node has told all that it knows, if one answers. */
  joinNetwork(network: Id): Promise<void> {
    return this.#database.joinNetwork(network);
  }

  /** Ends the exchange about a network on which this node has no endpoint any more. */
  leaveNetwork(network: Id): void {
    if (this.isOn(network)) this.#database.leaveNetwork(network);
  }

  /**
   * Tells the others about an endpoint, and hears of theirs from now on. Writes nothing if the entry is as it should be, so calling it
   * again takes back an entry that another node has overwritten.
   */
  tell(endpoint: Announcement): void {
    const { id, network } = endpoint;
    const { node, vtep, epoch } = this.#init;
    void this.joinNetwork(network); // never rejects; does nothing the second time
    const value = Buffer.from(writeEntry(endpoint, { vtep, epoch: epoch() }));
    const known = this.#database.get(network, table, id);
    if (known === undefined) this.#database.create(network, table, id, value);
    else if (known.owner !== node || !value.equals(known.value))
      this.#database.update(network, table, id, value);
  }

  /** Tells the others that an endpoint has ended. */
  retract({ id, network }: Pick<Announcement, "id" | "network">): void {
    if (this.isOn(network) && this.#database.get(network, table, id) !== undefined)
      this.#database.delete(network, table, id);
  }

  /** Whether this node hears of a network's endpoints. */
  isOn(network: Id): boolean {
    return this.#database.networks().includes(network);
  }

  /** Returns the readable entries of a network, from all nodes that answer. Nothing says that they are true: see believed(). */
  endpoints(network: Id): readonly RemoteRecord[] {
    if (!this.isOn(network)) return [];
    return this.#database
      .list(network, table)
      .map((entry) => this.#read({ ...entry, network }))
      .filter((read) => typeof read !== "string");
  }

  /** Whether this node still has to hear of a network's endpoints from the others on it. */
  isWaiting(network: Id): boolean {
    return this.#database.isWaiting(network);
  }

  /** Stops at once. The others keep this node's endpoints for a while: see RemoteEndpoints. */
  async close(): Promise<void> {
    this.#unwatch();
    this.#database.stop();
    await this.#membership.close();
  }

  /** Tells the others that this node leaves the cluster, and stops. They forget its endpoints at once. */
  async leave(): Promise<void> {
    this.#unwatch();
    this.#database.leave();
    await this.#membership.leave(leaveTimeoutMs);
    await this.close();
  }

  #hear({ change, network, key, owner }: TableChange): void {
    const [at, node] = [network as Id, owner as Id]; // the listener looks both up in the records
    const hasEnded = change === "deleted" && !this.hasFailed(node);
    this.#init.onChange(at, node, hasEnded ? key : undefined);
  }

  /** Returns an entry's endpoint, or why it is none. An entry is read and reported only once. */
  #read({
    network,
    key,
    owner,
    value,
  }: Pick<TableChange, "network" | "key" | "owner" | "value">): RemoteRecord | string {
    const [at, node] = [network as Id, owner as Id]; // the callers look both up in the records
    const known = this.#known.get(value);
    if (typeof known === "string" || known?.node === node) return known;
    const read = readEntry(at, node, key, Buffer.from(value).toString());
    this.#known.set(value, read);
    if (typeof read === "string") this.#init.onInvalid(node, read);
    return read;
  }
}

/** How long a node that leaves waits until another node has heard it, in ms. */
const leaveTimeoutMs = 2000;

/**
 * Returns a transport that sends only to the port at which all nodes gossip. A ping names where its answer goes, so a worker could
 * otherwise make this node write to any server, also on its loopback.
 */
function toGossipPort(transport: Transport, onPacket: (from: IpAddress) => void): Transport {
  const { socketAddress } = transport;
  const { port } = socketAddress;
  return {
    socketAddress,
    start: (events) =>
      transport.start({
        ...events,
        packet: (packet, from) => {
          onPacket(from.address);
          events.packet(packet, from);
        },
      }),
    send: ({ address }, packet) => transport.send({ address, port }, packet),
    dial: ({ address }, outcome) => transport.dial({ address, port }, outcome),
    close: () => transport.close(),
  };
}
