import {
  type Clock,
  compact,
  type Id,
  isId,
  isWeftError,
  newId,
  parseAddress,
  parsePrefix,
  type Random,
  WeftError,
} from "../../core/index.ts";
import { type AddressPoolConfig, parseAddressPools } from "../../ipam/index.ts";
import type { Store, StoreKey, StoreReader, Transaction } from "../../store/index.ts";
import {
  type CertificateAuthority,
  caLifetime,
  createCa,
  createJoinToken,
  defaultLifetime,
  type NodeIdentity,
  type Role,
  roleOfToken,
  signRequest,
} from "../identity/index.ts";
import type {
  Addresses,
  AddressesRequest,
  Joined,
  JoinRequest,
  NodeFacts,
  RecordChanges,
  Renewed,
} from "../protocol.ts";
import { assignAddresses, freeAll } from "./addresses.ts";
import { addNode, type NodeChange, nodeOf, removeNode, updateFacts, updateNode } from "./nodes.ts";
import {
  followedBy,
  type NodeRecord,
  nodeFolder,
  nodeKey,
  nodesIn,
  type OverlayRecord,
  overlayFolder,
  overlayKey,
  overlaysIn,
  removedManagerFolder,
} from "./records.ts";
import { isSettled, newRing, type Ring, turned } from "./rings.ts";
import { logRequestFolder, tasksOfNode, virtualFolder, virtualsIn } from "./services/service-records.ts";
import { Services } from "./services/services.ts";
import { createOverlay, type OverlayRequest } from "./subnets.ts";

/** What only the managers know about the cluster. */
interface ClusterRecord {
  readonly id: Id;
  /** Time of creation, in ms since 1970. */
  readonly created: number;
  /** Signs the nodes' certificates. */
  readonly cas: Ring<CertificateAuthority>;
  readonly tokens: Readonly<Record<Role, string>>;
  /** The blocks for the subnets of new overlay networks. Empty for the default. */
  readonly pools: readonly AddressPoolConfig[];
  /** How long the nodes' certificates are valid, in ms. */
  readonly certificateExpiry: number;
  /** Whether a node that was removed knows the cluster's keys. */
  readonly areKeysKnown: boolean;
}

/** What all nodes need to know about the cluster. */
export interface FabricRecord {
  /** The UDP port of VXLAN. */
  readonly dataPort: number;
  /** The TCP and UDP port of the gossip between nodes. */
  readonly gossipPort: number;
  /** Secrets of 32 bytes in base64, from which the nodes derive the keys of everything that they send to each other. */
  readonly keys: Ring<string>;
  /** The certificates of the CAs (PEM). The first one signs. */
  readonly cas: Ring<string>;
  /** When the records were last restored from a backup, in ms since 1970. */
  readonly restored?: number;
}

/** The key of what only the managers know about the cluster. */
export const clusterKey: StoreKey = "cluster";
/** The key of the {@link FabricRecord}. */
export const fabricKey: StoreKey = "fabric";
/** The records that all nodes get. Each node gets its own tasks too. The others are the managers' own: keys, tokens and allocations. */
const shared = [fabricKey, nodeFolder, overlayFolder, removedManagerFolder, virtualFolder, logRequestFolder];
const keyBytes = 32;
const hour = 3_600_000;
/** How long the nodes use a key, in ms. */
const keyLifetime = 12 * hour;
/** The shortest time between two changes of the keys, in ms. Packets that are on their way still arrive. */
const keyPause = 3000;
/** How long a manager waits until a node that answers follows a change of the keys, in ms. */
const keyPatience = hour;
/** How often a manager looks for addresses that nodes give back, and how long it waits in between, in ms. */
const recallAttempts = 5;
const recallIntervalMs = 200;

/** The settings of a new cluster. */
export interface ClusterOptions {
  readonly pools: readonly AddressPoolConfig[];
  readonly dataPort: number;
  readonly gossipPort: number;
}

/** What can be changed about a cluster. */
export type ClusterSettings = Pick<ClusterRecord, "pools" | "certificateExpiry">;

/** What users see of a cluster. */
export type ClusterInfo = Pick<ClusterRecord, "id" | "created"> &
  ClusterSettings &
  Pick<FabricRecord, "dataPort" | "restored">;

/**
 * A manager of the cluster. It lets nodes join, creates overlay networks, gives nodes their addresses, and tells them of
 * changes. Everything is in its store, so that a manager can die at any time.
 */
export class Manager {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly services: Services;

  constructor(store: Store, clock: Clock, random: Random) {
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
    this.services = new Services(store, {
      clock,
      newId: () => newId(random),
      createOverlay: (transaction, request) => this.#createOverlay(transaction, request),
    });
  }

  /** Creates a cluster in an empty store. Throws INVALID_POOL, and IN_CLUSTER if the store has a cluster. */
  async create({ pools, dataPort, gossipPort }: ClusterOptions): Promise<void> {
    const settings = { pools, certificateExpiry: defaultLifetime };
    checkSettings(settings);
    const id = newId(this.#random);
    const cas = newRing(await createCa(id, this.#clock), this.#clock.now());
    const tokens = this.#newTokens(cas);
    const keys = newRing(newSecret(this.#random), this.#clock.now());
    await this.#store.transact((transaction) => {
      if (transaction.get(clusterKey) !== undefined)
        throw new WeftError("IN_CLUSTER", "this node is already a manager of a cluster");
      const created = this.#clock.now();
      const cluster: ClusterRecord = { id, created, cas, tokens, areKeysKnown: false, ...settings };
      transaction.put(clusterKey, cluster);
      transaction.put(fabricKey, {
        dataPort,
        gossipPort,
        keys,
        cas: certificatesOf(cas),
      } satisfies FabricRecord);
    });
  }

  /** The id of the cluster, and the certificates of its CAs (PEM), the one that signs first. */
  get cluster(): { readonly id: Id; readonly ca: string } {
    const { id, cas } = this.#cluster;
    return { id, ca: certificatesOf(cas).members.join("\n") };
  }

  /** All records. They may lack the latest changes of other managers: see {@link catchUp}. */
  get records(): StoreReader {
    return this.#store;
  }

  /** Resolves when this manager has all changes that any manager has confirmed. Throws NO_QUORUM. */
  catchUp(): Promise<void> {
    return this.#store.transact(() => {});
  }

  /** Returns the cluster's settings. */
  info(): ClusterInfo {
    const { id, created, pools, certificateExpiry } = this.#cluster;
    const { dataPort, restored } = this.#store.get(fabricKey) as FabricRecord; // create() wrote it
    return { id, created, pools, certificateExpiry, dataPort, ...compact({ restored }) };
  }

  /**
   * Changes the settings that are given. Existing networks keep their subnets, and nodes keep their certificates until
   * they renew them. Throws INVALID_POOL, and INVALID_REQUEST for a certificate expiry of less than an hour.
   */
  async update(settings: Partial<ClusterSettings>): Promise<void> {
    await this.#store.transact((transaction) => {
      const cluster = { ...clusterIn(transaction), ...compact(settings) };
      checkSettings(cluster);
      transaction.put(clusterKey, cluster);
    });
  }

  /** Returns the token by which nodes join with this role. */
  joinToken(role: Role): string {
    return this.#cluster.tokens[role];
  }

  /** Replaces a join token. The old one is refused from now on; nodes that have joined stay. */
  async rotateToken(role: Role): Promise<string> {
    const token = this.#newTokens(this.#cluster.cas)[role];
    await this.#store.transact((transaction) => {
      const cluster = clusterIn(transaction);
      transaction.put(clusterKey, { ...cluster, tokens: { ...cluster.tokens, [role]: token } });
    });
    return token;
  }

  /** Returns the keys of the cluster, and the nodes that do not follow their last change. */
  keys(): { readonly ring: Ring<string>; readonly lagging: readonly NodeRecord[] } {
    const { keys: ring } = this.#store.get(fabricKey) as FabricRecord; // create() wrote it
    return {
      ring,
      lagging: this.nodes().filter(({ id }) => followedBy(this.#store, id).keys !== ring.revision),
    };
  }

  /**
   * Does the next step of a replacement of the keys, if all nodes that answer have followed the last one. Begins a new
   * replacement when the keys are old, when a removed node knows them, or with `isWanted`. Throws KEYS_CHANGING if `isWanted` is set during a replacement.
   */
  async turnKeys(isAlive: (node: Id) => boolean, isWanted = false): Promise<void> {
    const { ring, lagging } = this.keys();
    const now = this.#clock.now();
    const age = Math.abs(now - ring.changed); // the clock may have been set back
    const settled = isSettled(ring);
    if (isWanted && !settled)
      throw new WeftError("KEYS_CHANGING", "the keys are being replaced now: see weft cluster keys ls");
    const isDue = settled
      ? isWanted || this.#cluster.areKeysKnown || age >= keyLifetime
      : age >= (lagging.some(({ id }) => isAlive(id)) ? keyPatience : keyPause);
    if (!isDue) return;
    await this.#store.transact((transaction) => {
      const fabric = transaction.get(fabricKey) as FabricRecord; // as above
      if (fabric.keys.revision !== ring.revision) return; // another manager was faster
      transaction.put(fabricKey, { ...fabric, keys: turned(ring, () => newSecret(this.#random), now) });
      if (settled) transaction.put(clusterKey, { ...clusterIn(transaction), areKeysKnown: false });
    });
  }

  /** Returns the nodes that do not trust a new CA yet, or have no certificate from it. None if no CA is being replaced. */
  nodesWithOldCa(): readonly NodeRecord[] {
    const { cas } = this.#cluster;
    return isSettled(cas)
      ? []
      : this.nodes().filter(({ id }) => followedBy(this.#store, id).cas !== cas.revision);
  }

  /**
   * Does the next step of a replacement of the CA, if all nodes have followed the last one, or begins one with `isWanted`. The
   * join tokens change with the CA. Throws KEYS_CHANGING if `isWanted` is set during a replacement.
   */
  async turnCa(isWanted = false): Promise<void> {
    const { id, cas } = this.#cluster;
    const settled = isSettled(cas);
    if (isWanted && !settled) {
      const names = this.nodesWithOldCa()
        .map(({ hostname }) => hostname)
        .join(", ");
      throw new WeftError(
        "KEYS_CHANGING",
        `the CA is being replaced already, and waits for ${names || "its next step"}`,
      );
    }
    if (settled ? !isWanted : this.nodesWithOldCa().length > 0) return;
    const created = settled ? await createCa(id, this.#clock) : undefined;
    await this.#store.transact((transaction) => {
      const cluster = clusterIn(transaction);
      if (cluster.cas.revision !== cas.revision) return; // another manager was faster
      const next = turned(cas, () => created as CertificateAuthority, this.#clock.now()); // a settled ring gets a new member
      const isNew = next.members[0] !== cas.members[0];
      transaction.put(clusterKey, {
        ...cluster,
        cas: next,
        ...(isNew ? { tokens: this.#newTokens(next) } : {}),
      });
      const fabric = transaction.get(fabricKey) as FabricRecord; // create() wrote it
      transaction.put(fabricKey, { ...fabric, cas: certificatesOf(next) });
    });
  }

  #newTokens({ members: [ca] }: Ring<CertificateAuthority>): ClusterRecord["tokens"] {
    const token = () => createJoinToken(ca.certificate, this.#random);
    return { manager: token(), worker: token() };
  }

  /** Lets a node join. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REFUSED, and the errors of signRequest() and addNode(). */
  async join({ Token, SigningRequest, Node }: JoinRequest): Promise<Joined> {
    const { id: cluster, cas, tokens, certificateExpiry } = this.#cluster;
    const identity = { id: newId(this.#random), role: roleOfToken(Token, tokens) };
    const certificate = await signRequest(
      cas.members[0],
      SigningRequest,
      identity,
      this.#clock,
      certificateExpiry,
    );
    await this.#store.transact((transaction) => {
      roleOfToken(Token, clusterIn(transaction).tokens); // it may have been replaced meanwhile
      addNode(transaction, identity, Node, this.#clock);
    });
    return { Cluster: cluster, Node: identity.id, Certificate: certificate };
  }

  /** Returns a new certificate for a node, with the role that the node has now. Throws INVALID_REQUEST and NODE_REMOVED. */
  async renew({ id }: Pick<NodeIdentity, "id">, signingRequest: string): Promise<Renewed> {
    const { role } = await this.#store.transact((transaction) => nodeOf(transaction, id));
    const { cas, certificateExpiry } = this.#cluster;
    return {
      Certificate: await signRequest(
        cas.members[0],
        signingRequest,
        { id, role },
        this.#clock,
        certificateExpiry,
      ),
    };
  }

  /**
   * Returns a certificate for a manager's etcd. It is valid as long as a CA, because nobody could renew it without etcd, and a
   * manager has the CA's key anyway. Throws NOT_A_MANAGER, INVALID_REQUEST and NODE_REMOVED.
   */
  async certifyEtcd(id: Id, signingRequest: string): Promise<Renewed> {
    const { role, hostname, address } = await this.#store.transact((transaction) => nodeOf(transaction, id));
    if (role !== "manager")
      throw new WeftError("NOT_A_MANAGER", `node ${hostname} is a worker, and only a manager may do this`);
    return {
      Certificate: await signRequest(
        this.#cluster.cas.members[0],
        signingRequest,
        { etcdAt: address },
        this.#clock,
        caLifetime,
      ),
    };
  }

  /** Records what a node says about itself, such as a new address; see updateFacts() for what it throws. */
  async updateFacts(id: Id, facts: NodeFacts): Promise<void> {
    await this.#store.transact((transaction) => updateFacts(transaction, id, facts));
    await this.turnCa(); // perhaps this node was the last one to follow
  }

  /** Records what a user sets about a node; see updateNode() for what it throws. */
  updateNode(id: Id, change: NodeChange): Promise<void> {
    return this.#store.transact((transaction) => updateNode(transaction, id, change));
  }

  /** Returns all nodes. */
  nodes(): readonly NodeRecord[] {
    return nodesIn(this.#store);
  }

  /**
   * Removes a node from the cluster. Its certificate is refused from now on, its addresses become free, and the keys that
   * it knows are replaced. Throws NODE_REMOVED.
   */
  removeNode(id: Id): Promise<void> {
    return this.#store.transact((transaction) => {
      removeNode(transaction, id);
      transaction.put(clusterKey, { ...clusterIn(transaction), areKeysKnown: true });
    });
  }

  /** Whether a node with a valid certificate was removed from the cluster. */
  isRemoved(id: Id): boolean {
    return this.#store.get(nodeKey(id)) === undefined;
  }

  /** Returns all overlay networks. */
  overlays(): readonly OverlayRecord[] {
    return overlaysIn(this.#store);
  }

  /** Creates an overlay network; see createOverlay() for what it throws. */
  createOverlay(request: OverlayRequest): Promise<OverlayRecord> {
    return this.#store.transact((transaction) => this.#createOverlay(transaction, request));
  }

  #createOverlay(transaction: Transaction, request: OverlayRequest): OverlayRecord {
    const { id: cluster, pools } = clusterIn(transaction);
    return createOverlay(transaction, newId(this.#random), request, { cluster, pools }, this.#clock);
  }

  /** Throws NETWORK_HAS_ENDPOINTS if services use an overlay network. */
  refuseUsedOverlay(id: Id, reader: StoreReader = this.#store): void {
    const users = virtualsIn(reader)
      .filter(({ network }) => network === id)
      .map(({ name }) => name);
    const overlay = overlaysIn(reader).find((one) => one.id === id);
    if (users.length > 0)
      throw new WeftError(
        "NETWORK_HAS_ENDPOINTS",
        `network ${overlay?.name} is in use by service ${users.join(", ")}: remove the service first`,
      );
  }

  /** Removes an overlay network. Throws NETWORK_NOT_FOUND and NETWORK_HAS_ENDPOINTS. */
  async removeOverlay(id: Id): Promise<void> {
    await this.#store.transact((transaction) => {
      this.refuseUsedOverlay(id, transaction);
      if (!transaction.delete(overlayKey(id)))
        throw new WeftError("NETWORK_NOT_FOUND", `network ${id} not found`);
      freeAll(transaction, id);
    });
  }

  /**
   * Gives a node addresses of a network; see assignAddresses(). If `Recall` is set and other nodes have them, calls
   * their spare addresses back and tries again. Throws NETWORK_NOT_FOUND too.
   */
  async assignAddresses(node: Id, network: string, request: AddressesRequest): Promise<Addresses> {
    const isTaken = (error: unknown) =>
      isWeftError(error, "NO_AVAILABLE_ADDRESSES") || isWeftError(error, "ADDRESS_IN_USE");
    for (let attempt = 0; ; attempt++) {
      try {
        return await this.#assignAddresses(node, network, request);
      } catch (error) {
        if (!request.Recall || !isTaken(error) || attempt === recallAttempts) throw error;
        if (attempt === 0) await this.#recallAddresses(network as Id); // the network exists
      }
      await this.#clock.sleep(recallIntervalMs);
    }
  }

  #recallAddresses(network: Id): Promise<void> {
    return this.#store.transact((transaction) => {
      const overlay = transaction.get(overlayKey(network)) as OverlayRecord | undefined; // createOverlay() wrote it
      if (overlay !== undefined)
        transaction.put(overlayKey(network), { ...overlay, recalls: overlay.recalls + 1 });
    });
  }

  #assignAddresses(node: Id, network: string, request: AddressesRequest): Promise<Addresses> {
    const { Subnet, Kept, Chosen, Count, Revision } = request;
    const wanted = {
      subnet: parsePrefix(Subnet),
      kept: Kept.map(parseAddress),
      chosen: Chosen.map(parseAddress),
      count: Count,
      revision: Revision,
    };
    return this.#store.transact((transaction) => {
      nodeOf(transaction, node);
      const found = isId(network) ? transaction.get(overlayKey(network)) : undefined;
      const overlay = found as OverlayRecord | undefined; // createOverlay() wrote it
      if (overlay === undefined) throw new WeftError("NETWORK_NOT_FOUND", `network ${network} not found`);
      const { addresses, revision } = assignAddresses(transaction, overlay, node, wanted);
      return { Addresses: [...addresses], Revision: revision };
    });
  }

  /** Returns all records that a node needs. */
  recordsFor(node: Id): RecordChanges {
    const records = [...shared, tasksOfNode(node)].flatMap((prefix) => [...this.#store.range(prefix)]);
    return { Complete: true, Records: Object.fromEntries(records.map(({ key, value }) => [key, value])) };
  }

  /** Yields the records that a node needs: first all of them, then each change, until `signal` fires. */
  async *follow(node: Id, signal: AbortSignal): AsyncIterable<RecordChanges> {
    const folders = [...shared, tasksOfNode(node)];
    const changed = new Map<StoreKey, unknown>();
    let wake = () => {};
    const stops = folders.map((prefix) =>
      this.#store.watch(prefix, ({ writes }) => {
        for (const { key, value } of writes) changed.set(key, value ?? null);
        wake();
      }),
    );
    signal.addEventListener("abort", () => wake(), { once: true });
    try {
      yield this.recordsFor(node);
      while (!signal.aborted) {
        if (changed.size === 0)
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        const Records = Object.fromEntries(changed);
        changed.clear();
        if (!signal.aborted) yield { Complete: false, Records };
      }
    } finally {
      for (const stop of stops) stop();
    }
  }

  get #cluster(): ClusterRecord {
    return clusterIn(this.#store);
  }
}

/** Returns a new member of {@link FabricRecord.keys}. */
export function newSecret(random: Random): string {
  return Buffer.from(random.bytes(keyBytes)).toString("base64");
}

function certificatesOf(cas: Ring<CertificateAuthority>): Ring<string> {
  const [first, ...others] = cas.members;
  return { ...cas, members: [first.certificate, ...others.map(({ certificate }) => certificate)] };
}

function checkSettings({ pools, certificateExpiry }: ClusterSettings): void {
  parseAddressPools(pools);
  if (!(certificateExpiry >= hour && certificateExpiry <= caLifetime))
    throw new WeftError(
      "INVALID_REQUEST",
      `invalid certificate expiry of ${certificateExpiry / hour} hours: it should be from 1 to ${caLifetime / hour}`,
    );
}

function clusterIn(reader: StoreReader): ClusterRecord {
  const cluster = reader.get(clusterKey) as ClusterRecord | undefined; // create() writes it
  if (cluster === undefined) throw new WeftError("INTERNAL", "the manager's store has no cluster");
  return cluster;
}
