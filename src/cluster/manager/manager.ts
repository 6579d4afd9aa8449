import { type Clock, compact, type Id, newId, type Random, WeftError } from "../../core/index.ts";
import { type AddressPoolConfig, parseAddressPools } from "../../ipam/index.ts";
import type { Store, StoreKey, StoreReader, Transaction } from "../../store/index.ts";
import {
  caLifetime,
  createCa,
  defaultLifetime,
  keyOf,
  type NodeIdentity,
  type Peer,
  type Role,
  roleOfToken,
  signRequest,
} from "../identity/index.ts";
import type {
  Addresses,
  AddressesRequest,
  Goodbye,
  Heartbeat,
  Joined,
  JoinRequest,
  NodeFacts,
  RecordChanges,
  Renewed,
} from "../protocol.ts";
import { assignedFolder, holdsAddresses } from "./addresses.ts";
import {
  type ClusterRecord,
  clusterIn,
  clusterKey,
  type FabricRecord,
  fabricIn,
  fabricKey,
  newSecret,
} from "./cluster-records.ts";
import { type AddressOrder, giveAddresses } from "./give-addresses.ts";
import { checkLatestKey, contestKey, isRival, isUsedElsewhere, recordKey, recordUse } from "./node-keys.ts";
import {
  defaultTimes,
  goodbyeFolder,
  isNews,
  type LivenessTimes,
  type NodeStatus,
  recordHeartbeat,
  statusOf,
} from "./node-status.ts";
import { NodeWatch } from "./node-watch.ts";
import { addNode, type NodeChange, nodeOf, removeNode, updateFacts, updateNode } from "./nodes.ts";
import {
  type NodeRecord,
  nodeFolder,
  nodeKey,
  nodesIn,
  type OverlayRecord,
  overlayFolder,
  overlaysIn,
  removedManagerFolder,
  retiredFolder,
  votersAmong,
} from "./records.ts";
import { releaseRetired, removeOverlay } from "./remove-overlay.ts";
import { newRing } from "./rings.ts";
import { believedHeartbeat, certificatesOf, newTokens, Rotation } from "./rotation.ts";
import { backendFolder, logRequestFolder, tasksOfNode, virtualFolder } from "./services/service-records.ts";
import { Services } from "./services/services.ts";
import { createOverlay, type OverlayRequest } from "./subnets.ts";

/** The records that all nodes get. Each node gets its own tasks too. The others are the managers' own: keys, tokens and allocations. */
const shared = [
  ...[fabricKey, nodeFolder, removedManagerFolder, goodbyeFolder],
  ...[overlayFolder, retiredFolder, assignedFolder],
  ...[virtualFolder, backendFolder, logRequestFolder],
];
const hour = 3_600_000;

/** The settings of a new cluster. */
export interface ClusterOptions {
  readonly pools: readonly AddressPoolConfig[];
  readonly dataPort: number;
  readonly gossipPort: number;
}

/** What can be changed about a cluster. */
export type ClusterSettings = Pick<ClusterRecord, "pools" | "certificateExpiry"> & LivenessTimes;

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
  readonly watch: NodeWatch;
  readonly rotation: Rotation;
  /** The address from which each node has last asked this manager. Behind a NAT or on a host with several addresses, it is not the recorded one. */
  readonly sources = new Map<Id, string>();

  constructor(store: Store, clock: Clock, random: Random) {
    this.#store = store;
    this.#clock = clock;
    this.#random = random;
    this.watch = new NodeWatch(store, clock);
    this.rotation = new Rotation(store, clock, random);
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
    const tokens = newTokens(cas, dataPort, this.#random);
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
        times: defaultTimes,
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
    const { dataPort, restored, times } = fabricIn(this.#store);
    return { id, created, pools, certificateExpiry, dataPort, ...times, ...compact({ restored }) };
  }

  /**
   * Changes the settings that are given. Existing networks keep their subnets, and nodes keep their certificates until
   * they renew them. Throws INVALID_POOL, and INVALID_REQUEST for a certificate expiry of less than an hour.
   */
  async update({ heartbeatTimeout, restartGrace, ...settings }: Partial<ClusterSettings>): Promise<void> {
    const times = compact({ heartbeatTimeout, restartGrace });
    await this.#store.transact((transaction) => {
      const cluster = { ...clusterIn(transaction), ...compact(settings) };
      checkSettings(cluster);
      transaction.put(clusterKey, cluster);
      const fabric = fabricIn(transaction);
      transaction.put(fabricKey, { ...fabric, times: { ...fabric.times, ...times } });
    });
  }

  /** Returns the token by which nodes join with this role. */
  joinToken(role: Role): string {
    return this.#cluster.tokens[role];
  }

  /** Replaces a join token. The old one is refused from now on; nodes that have joined stay. */
  async rotateToken(role: Role): Promise<string> {
    const token = newTokens(this.#cluster.cas, this.info().dataPort, this.#random)[role];
    await this.#store.transact((transaction) => {
      const cluster = clusterIn(transaction);
      transaction.put(clusterKey, { ...cluster, tokens: { ...cluster.tokens, [role]: token } });
    });
    return token;
  }

  /** Returns the role that a join token gives. Throws INVALID_JOIN_TOKEN and JOIN_TOKEN_REFUSED. */
  roleOfToken(token: string): Role {
    return roleOfToken(token, this.#cluster.tokens);
  }

  /** Lets a node join. `source` is the address from which it asks. Throws as {@link roleOfToken}, signRequest() and addNode() do. */
  async join(token: string, { SigningRequest, Node }: JoinRequest, source = ""): Promise<Joined> {
    const identity = { id: newId(this.#random), role: this.roleOfToken(token) };
    const { Certificate, certified } = await this.#certify(identity, SigningRequest, source);
    await this.#store.transact((transaction) => {
      roleOfToken(token, clusterIn(transaction).tokens); // it may have been replaced meanwhile
      addNode(transaction, identity, Node, source, this.#clock);
      recordKey(transaction, identity.id, certified);
    });
    return { Cluster: this.#cluster.id, Node: identity.id, Certificate };
  }

  /**
   * Returns a new certificate for a node, with the role that the node has now. `key` is the key that the node has proved, and is
   * absent for this manager's own certificate. Throws INVALID_REQUEST, NODE_REMOVED, KEYS_CHANGING and the errors of recordKey().
   */
  async renew(
    { id, key }: Pick<Peer, "id"> & Partial<Peer>,
    signingRequest: string,
    source = "",
  ): Promise<Renewed> {
    const { role } = await this.#store.transact((transaction) => nodeOf(transaction, id));
    const { Certificate, certified } = await this.#certify({ id, role }, signingRequest, source);
    await this.#store.transact((transaction) => {
      if (votersAmong([nodeOf(transaction, id)]).length > 0 && key !== undefined)
        throw new WeftError(
          "CERTIFICATE_REFUSED",
          "a manager signs its own certificate: it has to reach a majority of the managers first",
        );
      // The record must not name the former CA if another manager has just answered the same request with the new one.
      if (certified.issuer !== keyOf(clusterIn(transaction).cas.members[0].certificate))
        throw new WeftError("KEYS_CHANGING", "the CA has just been replaced: the node has to ask again");
      recordKey(transaction, id, certified, key);
    });
    return { Certificate };
  }

  /** Notes that a machine at `source` has proved a key of a node. Writes only if that is news; see isUsedElsewhere() and isRival(). */
  async noteKey(peer: Peer, source: string): Promise<void> {
    if (isUsedElsewhere(this.#store, peer, source))
      await this.#store.transact((transaction) => recordUse(transaction, peer, source));
    if (isRival(this.#store, peer, source, this.#clock.now()))
      await this.#store.transact((transaction) => contestKey(transaction, peer, source, this.#clock.now()));
  }

  async #certify(identity: NodeIdentity, signingRequest: string, source: string) {
    const { cas, certificateExpiry } = this.#cluster;
    const Certificate = await signRequest(
      cas.members[0],
      signingRequest,
      identity,
      this.#clock,
      certificateExpiry,
    );
    const signed = this.#clock.now();
    return {
      Certificate,
      certified: {
        key: keyOf(Certificate),
        issuer: keyOf(cas.members[0].certificate),
        source,
        signed,
        expires: signed + certificateExpiry,
      },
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

  /**
   * Records what a node says about itself, such as a new address; see updateFacts() for `source` and for what it throws. `key` is the
   * key that the node has proved. Throws CERTIFICATE_REPLACED for a former key, because a thief must not have the last word.
   */
  updateFacts(id: Id, facts: NodeFacts, source = "", key?: string): Promise<void> {
    return this.#store.transact((transaction) => {
      if (key !== undefined) checkLatestKey(transaction, id, key);
      updateFacts(transaction, id, facts, source);
    });
  }

  /** Records what a node's heartbeat says. `key` is the key that the node has proved. Throws NODE_REMOVED. */
  async heartbeat(id: Id, heartbeat: Heartbeat, key?: string): Promise<void> {
    if (
      !isNews(this.#store, id, believedHeartbeat(this.#store, id, heartbeat, key)) &&
      !heartbeat.Released.some((network) => holdsAddresses(this.#store, network, id))
    )
      return;
    await this.#store.transact((transaction) => {
      nodeOf(transaction, id);
      recordHeartbeat(transaction, id, believedHeartbeat(transaction, id, heartbeat, key));
      releaseRetired(transaction, id, heartbeat.Released);
    });
    await this.rotation.turnCa(); // perhaps this node was the last one to follow
  }

  /** Records that a node's daemon ends in order. Throws NODE_REMOVED. */
  goodbye(id: Id, goodbye: Goodbye): Promise<void> {
    return this.#store.transact((transaction) => {
      nodeOf(transaction, id);
      transaction.put(goodbyeFolder + id, goodbye);
    });
  }

  /** Returns how a node is. */
  statusOf(id: Id): NodeStatus {
    return statusOf(this.#store, id);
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

  /** Whether a node was removed from the cluster, or never was in it. */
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

  /** Removes an overlay network when all nodes have given its addresses back. With `force`, silent nodes do not count. */
  removeOverlay(id: Id, { force = false } = {}): Promise<void> {
    return removeOverlay(this.#store, this.#clock, id, force);
  }

  /** Gives a node addresses of a network; see {@link giveAddresses}. */
  assignAddresses(
    node: Id,
    network: string,
    request: AddressesRequest,
    {
      mayRecall = () => true,
      beforeCommit = () => {},
      inTurn = (attempt) => attempt(),
    }: Partial<AddressOrder> = {},
  ): Promise<Addresses> {
    return giveAddresses(this.#store, this.#clock, {
      node,
      network,
      request,
      mayRecall,
      beforeCommit,
      inTurn,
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

function checkSettings({ pools, certificateExpiry }: Omit<ClusterSettings, keyof LivenessTimes>): void {
  parseAddressPools(pools);
  if (!(certificateExpiry >= hour && certificateExpiry <= caLifetime))
    throw new WeftError(
      "INVALID_REQUEST",
      `invalid certificate expiry of ${certificateExpiry / hour} hours: it should be from 1 to ${caLifetime / hour}`,
    );
}
