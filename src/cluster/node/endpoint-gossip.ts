import { z } from "zod";
import type { RemoteNews, RemoteRecord } from "../../cnm/index.ts";
import {
  type Id,
  type IpAddress,
  isId,
  leastMtu,
  parseAddress,
  parseMac,
  type Unsubscribe,
} from "../../core/index.ts";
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
  /** Called with what other nodes tell, in order. */
  readonly onNews: (news: RemoteNews) => void;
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
};

/** Tells the nodes on an overlay network about this node's endpoints, and hears of theirs. */
export class EndpointGossip {
  readonly #init: EndpointGossipInit;
  readonly #keyring: Keyring;
  readonly #database: NetworkDb;
  readonly #membership: Membership;
  /** What was read of the entries, by their values. Every check of the host reads all entries. */
  readonly #known = new WeakMap<Uint8Array, RemoteRecord>();
  #unwatch: Unsubscribe = () => {};

  constructor(init: EndpointGossipInit) {
    const { node: name, transport, environment, keys } = init;
    this.#init = init;
    this.#keyring = new Keyring(keys);
    this.#database = new NetworkDb(environment, databaseOptions);
    this.#membership = new Membership({
      name,
      transport,
      environment,
      keyring: this.#keyring,
      delegate: this.#database,
      profile: membershipProfile,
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

  /** Returns the nodes that have endpoints of a network, as far as they answer. */
  nodesOn(network: Id): readonly Id[] {
    return this.#database.members(network) as readonly Id[]; // nodes have their ids as names
  }

  /** Begins to hear of a network's endpoints. Resolves when another node has told all that it knows, if one answers. */
  joinNetwork(network: Id): Promise<void> {
    return this.#database.joinNetwork(network);
  }

  /** Ends the exchange about a network on which this node has no endpoint any more. */
  leaveNetwork(network: Id): void {
    if (this.#database.networks().includes(network)) this.#database.leaveNetwork(network);
  }

  /** Tells the others about an endpoint, and hears of theirs from now on. */
  tell({ id, network, ...endpoint }: Announcement): void {
    void this.joinNetwork(network); // never rejects; does nothing the second time
    const { vtep, epoch } = this.#init;
    const value = Buffer.from(JSON.stringify({ ...endpoint, vtep, epoch: epoch() }));
    if (this.#database.get(network, table, id) === undefined)
      this.#database.create(network, table, id, value);
    else this.#database.update(network, table, id, value);
  }

  /** Tells the others that an endpoint has ended. */
  retract({ id, network }: Pick<Announcement, "id" | "network">): void {
    if (this.#database.networks().includes(network) && this.#database.get(network, table, id) !== undefined)
      this.#database.delete(network, table, id);
  }

  /** Returns the endpoints of a network on all nodes that answer. Returns none if this node is not on the network. */
  endpoints(network: Id): readonly RemoteRecord[] {
    if (!this.#database.networks().includes(network)) return [];
    return this.#database
      .list(network, table)
      .flatMap(({ key, owner, value }) => this.#read(key, network, owner, value) ?? []);
  }

  /** Whether this node still has to hear of a network's endpoints from the others on it. */
  isWaiting(network: Id): boolean {
    return this.#database.isWaiting(network);
  }

  /** Stops at once. The others hide this node's endpoints until it is back. */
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

  #hear({ change, network, key, owner, value }: TableChange): void {
    if (change === "deleted") {
      const isSilent = this.#database.nodes().some(({ name, state }) => name === owner && state === "failed");
      this.#init.onNews({ news: isSilent ? "silence" : "end", id: key as Id }); // nodes write no other keys
      return;
    }
    const endpoint = this.#read(key, network, owner, value);
    if (endpoint !== undefined) this.#init.onNews({ news: "endpoint", endpoint });
  }

  /** Reads an entry. Logs and returns undefined if its node wrote something else than {@link tell} does. */
  #read(key: string, network: string, node: string, value: Uint8Array): RemoteRecord | undefined {
    const known = this.#known.get(value);
    if (known?.node === node) return known;
    try {
      const endpoint = readEndpoint(key as Id, network as Id, node as Id, value); // nodes write no other keys
      this.#known.set(value, endpoint);
      return endpoint;
    } catch (error) {
      const details = { node, key, error: String(error) };
      this.#init.environment.log.warn("a node told of an endpoint that nobody can read", details);
      return undefined;
    }
  }
}

/** How long a node that leaves waits until another node has heard it, in ms. */
const leaveTimeoutMs = 2000;

/** Throws if another node sent something else than {@link EndpointGossip.tell} does. */
function readEndpoint(id: Id, network: Id, node: Id, value: Uint8Array): RemoteRecord {
  const { names, addresses, macAddress, vtep, epoch, announced, backend } = JSON.parse(
    Buffer.from(value).toString(),
  ) as Record<string, unknown>;
  const texts = (list: unknown) => (Array.isArray(list) ? list.map(String) : []);
  return {
    id,
    network,
    node,
    names: texts(names),
    addresses: texts(addresses).map(parseAddress),
    macAddress: parseMac(String(macAddress)),
    vtep: parseAddress(String(vtep)),
    ...(typeof epoch === "string" ? { epoch } : {}),
    ...(isTexts(announced) ? { announced } : {}),
    ...(backend === undefined ? {} : { backend: HeardBackend.parse(backend) }),
  };
}

const HeardBackend = z.object({
  service: z.custom<Id>((text) => typeof text === "string" && isId(text)),
  weight: z.int().min(0).max(100),
});

function isTexts(value: unknown): value is Readonly<Record<string, string>> {
  return (
    typeof value === "object" &&
    value !== null &&
    Object.values(value).every((one) => typeof one === "string")
  );
}
