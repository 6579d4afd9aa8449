import {
  type Clock,
  compact,
  type Id,
  KeyedLock,
  newId,
  type Prefix,
  type Random,
  WeftError,
} from "../../core/index.ts";
import { type AddressPoolConfig, parseAddressPools } from "../../ipam/index.ts";
import type { Store } from "../../store/index.ts";
import type { AnyTable } from "../cluster-table.ts";
import type { ClusterFeature, ManagerParts } from "../feature.ts";
import { caLifetime, createCa, defaultLifetime } from "../identity/index.ts";
import { untilAllocated } from "../plugins/orders.ts";
import type { Addresses, AddressesRequest, Goodbye, Heartbeat, NodeFacts } from "../protocol.ts";
import { DialBacks } from "../questions/dial-backs.ts";
import type { Inbox } from "../questions/inbox.ts";
import { AddressReports } from "./address-reports.ts";
import { holdsAddresses, subscribe } from "./addresses.ts";
import { Authority } from "./authority.ts";
import {
  type ClusterRecord,
  clusterIn,
  clusterTable,
  type FabricRecord,
  fabricIn,
  fabricTable,
  newSecret,
  settingsKey,
} from "./cluster-records.ts";
import { type AddressOrder, giveAddresses } from "./give-addresses.ts";
import { newKeyring } from "./keyring.ts";
import { checkLatestKey } from "./node-keys.ts";
import {
  defaultTimes,
  goodbyeTable,
  isNews,
  type LivenessTimes,
  type NodeStatus,
  recordHeartbeat,
  statusOf,
} from "./node-status.ts";
import { NodeWatch } from "./node-watch.ts";
import { type NodeChange, nodeOf, removeNode, updateFacts, updateNode } from "./nodes.ts";
import { RecordStreams } from "./record-stream.ts";
import { type ClusterNetwork, type NodeRecord, networkIn, networkTable, nodeTable } from "./records.ts";
import { releaseRetired, removeNetwork } from "./remove-network.ts";
import { believedHeartbeat, certificatesOf, newTokens, Rotation } from "./rotation.ts";
import { addNetwork, type ClusterNetworkRequest } from "./subnets.ts";
import { tablesWith } from "./tables.ts";

const hour = 3_600_000;

/** The settings of a new cluster. */
export interface ClusterOptions {
  /** The lifetime of the nodes' certificates in ms. */
  readonly certificateExpiry?: number | undefined;
  readonly pools: readonly AddressPoolConfig[];
  readonly dataPort: number;
  readonly gossipPort: number;
  /** Set for a cluster whose nodes talk by WireGuard; see parseWireguardSubnet(). */
  readonly wireguardSubnet?: Prefix | undefined;
}

/** What can be changed about a cluster. */
export type ClusterSettings = Pick<ClusterRecord, "pools" | "certificateExpiry"> & LivenessTimes;

/** What users see of a cluster. */
export type ClusterInfo = Pick<ClusterRecord, "id" | "created"> &
  ClusterSettings &
  Pick<FabricRecord, "dataPort" | "wireguardSubnet" | "restored">;

/**
 * A manager of the cluster. It keeps the records of nodes and networks, and gives nodes their addresses. Everything is in its
 * store, so that a manager can die at any time.
 */
export class Manager implements ManagerParts {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly features: readonly ClusterFeature[];
  readonly tables: readonly AnyTable[];
  readonly authority: Authority;
  readonly watch: NodeWatch;
  readonly rotation: Rotation;
  readonly addressReports: AddressReports;
  readonly pluginOrders = new KeyedLock();
  readonly streams: RecordStreams;
  /** The address from which each node has last asked this manager. Behind a NAT or on a host with several addresses, it is not the recorded one. */
  readonly sources = new Map<Id, string>();
  /** Where the answers to this manager's open questions go, by the questions' ids. */
  readonly inboxes = new Map<Id, Pick<Inbox<unknown>, "take">>();
  readonly dialBacks: DialBacks;

  constructor(store: Store, clock: Clock, random: Random, features: readonly ClusterFeature[]) {
    this.store = store;
    this.clock = clock;
    this.random = random;
    this.features = features;
    this.tables = tablesWith(features);
    this.authority = new Authority(this);
    this.watch = new NodeWatch(store, clock);
    this.rotation = new Rotation(store, clock, random);
    this.addressReports = new AddressReports(store, clock);
    this.streams = new RecordStreams(store, this.tables, clock);
    this.dialBacks = new DialBacks(store, random);
  }

  /** Creates a cluster in an empty store. Throws INVALID_POOL, and IN_CLUSTER if the store has a cluster. */
  async create({
    pools,
    dataPort,
    gossipPort,
    wireguardSubnet,
    certificateExpiry = defaultLifetime,
  }: ClusterOptions): Promise<void> {
    const settings = { pools, certificateExpiry };
    checkSettings(settings);
    const id = newId(this.random);
    const cas = newKeyring(await createCa(id, this.clock), this.clock.now());
    const tokens = newTokens(cas, { dataPort, wireguardSubnet }, this.random);
    const keyring = newKeyring(newSecret(this.random), this.clock.now());
    await this.store.transact((transaction) => {
      if (clusterTable.has(transaction, settingsKey))
        throw new WeftError("IN_CLUSTER", "this node is already a manager of a cluster");
      const created = this.clock.now();
      const cluster: ClusterRecord = { id, created, cas, tokens, areKeysKnown: false, ...settings };
      clusterTable.put(transaction, settingsKey, cluster);
      fabricTable.put(transaction, settingsKey, {
        dataPort,
        gossipPort,
        ...compact({ wireguardSubnet }),
        keyring,
        cas: certificatesOf(cas),
        times: defaultTimes,
      });
    });
  }

  /** Resolves when this manager has all changes that any manager has confirmed. Throws NO_QUORUM. */
  catchUp(): Promise<void> {
    return this.store.transact(() => {});
  }

  /** Returns the cluster's settings. */
  info(): ClusterInfo {
    const { id, created, pools, certificateExpiry } = clusterIn(this.store);
    const { dataPort, wireguardSubnet, restored, times } = fabricIn(this.store);
    return {
      id,
      created,
      pools,
      certificateExpiry,
      dataPort,
      ...compact({ wireguardSubnet }),
      ...times,
      restored,
    };
  }

  /**
   * Changes the settings that are given. Existing networks keep their subnets, and nodes keep their certificates until
   * they renew them. Throws INVALID_POOL, and INVALID_REQUEST for a certificate expiry of less than an hour.
   */
  async update({ heartbeatTimeout, restartGrace, ...settings }: Partial<ClusterSettings>): Promise<void> {
    const times = compact({ heartbeatTimeout, restartGrace });
    await this.store.transact((transaction) => {
      const cluster = { ...clusterIn(transaction), ...compact(settings) };
      checkSettings(cluster);
      clusterTable.put(transaction, settingsKey, cluster);
      const fabric = fabricIn(transaction);
      fabricTable.put(transaction, settingsKey, { ...fabric, times: { ...fabric.times, ...times } });
    });
  }

  /**
   * Records what a node says about itself, such as a new address; see updateFacts() for `source` and for what it throws. `key` is the
   * key that the node has proved. Throws CERTIFICATE_REPLACED for a former key, because a thief must not have the last word.
   */
  updateFacts(id: Id, facts: NodeFacts, source = "", key?: string): Promise<void> {
    return this.store.transact((transaction) => {
      if (key !== undefined) checkLatestKey(transaction, id, key);
      updateFacts(transaction, id, facts, source);
    });
  }

  /** Records what a node's heartbeat says. `key` is the key that the node has proved. Throws NODE_REMOVED. */
  async heartbeat(id: Id, heartbeat: Heartbeat, key?: string): Promise<void> {
    if (
      !isNews(this.store, id, believedHeartbeat(this.store, id, heartbeat, key)) &&
      !heartbeat.Released.some((network) => holdsAddresses(this.store, network, id))
    )
      return;
    await this.store.transact((transaction) => {
      nodeOf(transaction, id);
      recordHeartbeat(transaction, id, believedHeartbeat(transaction, id, heartbeat, key));
      releaseRetired(transaction, id, heartbeat.Released);
    });
    await this.rotation.turnCa(); // perhaps this node was the last one to follow
  }

  /** Records that a node's daemon ends in order. Throws NODE_REMOVED. */
  goodbye(id: Id, goodbye: Goodbye): Promise<void> {
    return this.store.transact((transaction) => {
      nodeOf(transaction, id);
      goodbyeTable.put(transaction, id, goodbye);
    });
  }

  /** Returns how a node is. */
  statusOf(id: Id): NodeStatus {
    return statusOf(this.store, id);
  }

  /** Records what a user sets about a node; see updateNode() for what it throws. */
  updateNode(id: Id, change: NodeChange): Promise<void> {
    return this.store.transact((transaction) => updateNode(transaction, id, change));
  }

  /** Returns all nodes. */
  nodes(): readonly NodeRecord[] {
    return nodeTable.list(this.store);
  }

  /**
   * Removes a node from the cluster. Its certificate is refused from now on, its addresses become free, and the keys that
   * it knows are replaced. Throws NODE_REMOVED, and NODE_IN_USE for one of several managers, or without `force` for a needed relay.
   */
  removeNode(id: Id, { force = false } = {}): Promise<void> {
    return this.store.transact((transaction) => {
      removeNode(transaction, this.tables, id, { force });
      clusterTable.put(transaction, settingsKey, { ...clusterIn(transaction), areKeysKnown: true });
    });
  }

  /** Returns all networks of the cluster. */
  networks(): readonly ClusterNetwork[] {
    return networkTable.list(this.store);
  }

  /** Creates a network; see addNetwork() and {@link untilAllocated} for what it throws. */
  async createNetwork(request: ClusterNetworkRequest): Promise<ClusterNetwork> {
    await this.addressReports.untilComplete(); // a node may use a subnet that the records lack
    const network = await this.store.transact((transaction) => addNetwork(transaction, this, request));
    return request.ipam !== undefined || request.asksDriver ? untilAllocated(this, network.id) : network;
  }

  /** Removes a network when all nodes have given its addresses back. With `force`, silent nodes do not count. */
  removeNetwork(id: Id, { force = false } = {}): Promise<void> {
    return removeNetwork(this, this.features, id, force);
  }

  /** Lets a node get the records of a network. Throws NODE_REMOVED and NETWORK_NOT_FOUND. */
  subscribe(node: Id, network: string): Promise<void> {
    return this.store.transact((transaction) =>
      subscribe(transaction, nodeOf(transaction, node).id, networkIn(transaction, network).id),
    );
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
    return giveAddresses(this, {
      node,
      network,
      request,
      features: this.features,
      mayRecall,
      beforeCommit,
      inTurn,
    });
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
