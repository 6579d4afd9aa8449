import { type Id, type IpAddress, minMtu, type Unsubscribe } from "../../core/index.ts";
import type { RemoteRecord } from "../../network/cnm/index.ts";
import type { Announcement } from "../../network/drivers/index.ts";
import {
  type GossipEnv,
  Keyring,
  lanProfile,
  Membership,
  NetworkDb,
  type SocketAddress,
  type TableChange,
  type Transport,
} from "../gossip/index.ts";
import { maxEntryBytes } from "../protocol.ts";
import type { NodeRecord } from "../records/records.ts";
import { readEntry, writeEntry } from "./endpoint-entry.ts";
import { gossipQuotas } from "./gossip-quotas.ts";

export interface EndpointGossipInit {
  readonly node: Id;
  /** The address where this host receives overlay traffic. */
  readonly vtep: IpAddress;
  /** Returns this host's current IPsec epoch; see EncryptingHost. */
  readonly epoch: () => string;
  readonly transport: Transport;
  readonly environment: GossipEnv;
  /** Gossip encryption keys, primary first. */
  readonly keys: readonly Uint8Array[];
  /** Whether a gossip member name belongs to a registered node. */
  readonly isNode: (name: string) => boolean;
  /** Returns the ID of the node registered at an address. */
  readonly nodeAt: (address: IpAddress) => string | undefined;
  /** Called when a node fails, recovers or changes an entry. `deleted` is the key of a deleted entry. */
  readonly onChange: (network: Id, node: Id, deleted?: string) => void;
  /** Called once per malformed entry. */
  readonly onInvalid: (node: Id, why: string) => void;
}

const table = "endpoints";
/** The largest UDP payload that fits any path: the minimum MTU less IPv6 and UDP headers. */
const packetBudget = minMtu.ipv6 - 40 - 8;
/** Maximum overhead the membership layer adds to a database message. */
const envelopeBytes = 50;
/** Settings for the gossip membership protocol. */
export const membershipProfile = { ...lanProfile, packetBudget };
/** Settings for the gossip database that replicates endpoints. */
export const databaseOptions = {
  joinSettleTime: 10, // delays container start
  packetBytes: packetBudget - envelopeBytes,
  maxNameLength: 64,
  maxKeyLength: 64,
  maxValueBytes: maxEntryBytes,
  maxTombstones: 8192,
  maxForeignNetworks: 512,
  maxParts: 8192, // a sync chunk has fewer than 2000
  maxAttachments: 131_072, // fills one stream
  keepsDeletedValues: false, // only libnetwork needs them
  acceptsTable: (name: string) => name === table,
};
/** Maximum entries per node and network, excluding tombstones. */
const maxEntriesPerNode = 2048;

/** Publishes local endpoints to the other nodes on a network and receives theirs. */
export class EndpointGossip {
  readonly #init: EndpointGossipInit;
  readonly #keyring: Keyring;
  readonly #database: NetworkDb;
  readonly #membership: Membership;
  /** Caches parsed entries by value, because every reconcile pass reads all of them. */
  readonly #parsed = new WeakMap<Uint8Array, RemoteRecord | string>();
  /** When a packet last arrived from each address, in monotonic ms. */
  readonly #lastPacket = new Map<IpAddress, number>();
  #unwatch: Unsubscribe = () => {};

  constructor(init: EndpointGossipInit) {
    const { node: name, transport, environment, keys } = init;
    this.#init = init;
    this.#keyring = new Keyring(keys);
    this.#database = new NetworkDb(environment, {
      ...databaseOptions,
      hasRoomFor: (_node, owned) => owned < maxEntriesPerNode,
      // Parse entries on receipt, so that the cost is charged to the sender. Otherwise a node could send
      // thousands of entries while it is marked as failed, and they would all be parsed at once when it
      // recovers.
      onStore: (entry) => this.#read(entry),
    });
    this.#membership = new Membership({
      name,
      transport: toGossipPort(transport, (address) => {
        if (this.#lastPacket.has(address)) this.#lastPacket.set(address, environment.timers.monotonic());
      }),
      environment,
      keyring: this.#keyring,
      delegate: this.#database,
      profile: membershipProfile,
      hooks: {
        ...gossipQuotas(environment.timers, init.nodeAt),
        refuseAlive: (member) => {
          // Reject unregistered members, which any node could invent. A real new node is contacted once the
          // managers announce it.
          if (!init.isNode(member.name)) return "unknown node";
          // Only accept the gossip port. Otherwise a worker could make this node dial any server, for example
          // to exhaust this node's connection quota on a manager.
          return member.port === this.#membership.socketAddress.port ? undefined : "gossip port mismatch";
        },
      },
    });
  }

  /** Starts listening. The node has no peers until it joins some. */
  start(): void {
    this.#membership.start();
    this.#database.start(this.#membership);
    this.#unwatch = this.#database.watch({ table }, (change) => this.#handleChange(change));
  }

  /** Joins the gossip pool through `others`. Throws GOSSIP_UNREACHABLE if none responds. */
  async join(others: readonly SocketAddress[]): Promise<void> {
    await this.#membership.join(others);
  }

  /** Whether this instance is using the given address and VTEP. */
  isAt({ address, vtep }: Pick<NodeRecord, "address" | "vtep">): boolean {
    return this.#membership.socketAddress.address === address && this.#init.vtep === vtep;
  }

  /** Returns a node's last known gossip address. */
  addressOf(node: Id): IpAddress | undefined {
    return this.#membership.member(node)?.address;
  }

  /** Replaces the keyring. The first key becomes the primary. */
  useKeys(keys: readonly Uint8Array[]): void {
    for (const key of keys) this.#keyring.install(key);
    const [first] = keys;
    if (first !== undefined) this.#keyring.use(first);
    for (const previous of this.#keyring.keys)
      if (!keys.some((key) => Buffer.compare(key, previous) === 0)) this.#keyring.remove(previous);
  }

  isAlive(node: Id): boolean {
    return node === this.#init.node || this.#membership.member(node)?.state === "alive";
  }

  get counters(): Membership["counters"] {
    return this.#membership.counters;
  }

  /** Sends one direct UDP ping and resolves with whether the node replied. */
  ping({ id, address }: Pick<NodeRecord, "id" | "address">): Promise<boolean> {
    if (!this.#lastPacket.has(address)) this.#lastPacket.set(address, Number.NEGATIVE_INFINITY);
    return this.#membership.ping({ ...this.#membership.socketAddress, address }, id);
  }

  /** Returns when a previously pinged address last sent a packet, in monotonic ms. */
  lastPacketFrom(address: IpAddress): number | undefined {
    return this.#lastPacket.get(address);
  }

  /** Whether gossip has marked a known node as failed, which hides its entries. */
  hasFailed(node: Id): boolean {
    return this.#database.stateOf(node) === "failed";
  }

  /** Subscribes to a network's endpoints. Resolves after the initial sync, if a peer responds. */
  joinNetwork(network: Id): Promise<void> {
    return this.#database.joinNetwork(network);
  }

  /** Unsubscribes from a network that has no local endpoints left. */
  leaveNetwork(network: Id): void {
    if (this.hasJoined(network)) this.#database.leaveNetwork(network);
  }

  /**
   * Publishes an endpoint and subscribes to its network. Writes only if the entry differs, so it can be
   * called repeatedly to repair an entry that another node has overwritten.
   */
  publish(endpoint: Announcement): void {
    const { id, network } = endpoint;
    const { node, vtep, epoch } = this.#init;
    void this.joinNetwork(network); // idempotent; never rejects
    const value = Buffer.from(writeEntry(endpoint, { vtep, epoch: epoch() }));
    const known = this.#database.get(network, table, id);
    if (known === undefined) this.#database.create(network, table, id, value);
    else if (known.owner !== node || !value.equals(known.value))
      this.#database.update(network, table, id, value);
  }

  /** Withdraws a published endpoint. */
  retract({ id, network }: Pick<Announcement, "id" | "network">): void {
    if (this.hasJoined(network) && this.#database.get(network, table, id) !== undefined)
      this.#database.delete(network, table, id);
  }

  /** Whether this node is subscribed to the network. */
  hasJoined(network: Id): boolean {
    return this.#database.networks().includes(network);
  }

  /** Returns a network's well-formed entries from live nodes. Check them with `validEndpoints`. */
  endpoints(network: Id): readonly RemoteRecord[] {
    if (!this.hasJoined(network)) return [];
    return this.#database
      .list(network, table)
      .map((entry) => this.#read({ ...entry, network }))
      .filter((read) => typeof read !== "string");
  }

  /** Whether the network's initial sync is still pending. */
  isWaiting(network: Id): boolean {
    return this.#database.isWaiting(network);
  }

  /** Stops immediately. Peers keep this node's endpoints for a grace period; see RemoteEndpoints. */
  async close(): Promise<void> {
    this.#unwatch();
    this.#database.stop();
    await this.#membership.close();
  }

  /** Announces that this node is leaving, then stops. Peers drop its endpoints immediately. */
  async leave(): Promise<void> {
    this.#unwatch();
    this.#database.leave();
    await this.#membership.leave(leaveTimeoutMs);
    await this.close();
  }

  #handleChange({ change, network, key, owner }: TableChange): void {
    const [networkId, node] = [network as Id, owner as Id]; // the listener validates both IDs
    const isDeleted = change === "deleted" && !this.hasFailed(node);
    this.#init.onChange(networkId, node, isDeleted ? key : undefined);
  }

  /** Parses an entry, or returns why it is invalid. Each entry is parsed and reported only once. */
  #read({
    network,
    key,
    owner,
    value,
  }: Pick<TableChange, "network" | "key" | "owner" | "value">): RemoteRecord | string {
    const [networkId, node] = [network as Id, owner as Id]; // callers validate both IDs
    const known = this.#parsed.get(value);
    if (typeof known === "string" || known?.node === node) return known;
    const read = readEntry(networkId, node, key, Buffer.from(value).toString());
    this.#parsed.set(value, read);
    if (typeof read === "string") this.#init.onInvalid(node, read);
    return read;
  }
}

/** How long a leaving node waits for its leave message to reach a peer. */
const leaveTimeoutMs = 2000;

/**
 * Wraps a transport so that it only sends to the gossip port. A ping specifies its reply address, so a worker
 * could otherwise make this node send to any port, even on loopback.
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
