import { join } from "node:path";
import { type Id, isWeftError, WeftError, within } from "../../core/index.ts";
import { DirStore, deleteBatched, writeBatched } from "../../core/store/index.ts";
import { requireFeatures, usedPrefixes } from "../../linux/facts/index.ts";
import type { Controller, ControllerEvent } from "../../network/cnm/index.ts";
import { hostParts } from "../../network/drivers/index.ts";
import type { Role } from "../certificates/index.ts";
import { parseJoinToken } from "../certificates/index.ts";
import { DroppedEntries } from "../endpoints/dropped-entries.ts";
import type { EndpointGossip } from "../endpoints/endpoint-gossip.ts";
import type { EtcdProcess } from "../etcd/etcd-process.ts";
import { newSigningKey } from "../gossip/index.ts";
import { type ClusterOptions, Manager } from "../manager/manager.ts";
import { tablesWith } from "../manager/tables.ts";
import { chooseWireguardSubnet } from "../membership/wireguard-subnet.ts";
import { ClusterNetworks } from "../overlay/cluster-networks.ts";
import { assertCanLeave, deleteClusterNetworks, notifyPlugins } from "../overlay/leaving.ts";
import { NodeOverlay } from "../overlay/node-overlay.ts";
import type { ShutdownNotice } from "../protocol.ts";
import type { MemberRecord } from "../records/member-record.ts";
import { inCluster, NodeRecords, notInCluster } from "../records/node-records.ts";
import { votersAmong } from "../records/records.ts";
import { joinCluster } from "../rpc/manager-client.ts";
import { Managers } from "../rpc/managers.ts";
import { NodeRpc } from "../rpc/node-rpc.ts";
import { managerRoutes } from "../rpc/routes.ts";
import { checkGossipPort } from "../tunnel-ports.ts";
import { blockedText } from "../wireguard/blocked-text.ts";
import { WireguardPeers } from "../wireguard/wireguard-peers.ts";
import { firstManager, managerPort, prepareRestore } from "./first-manager.ts";
import { eraseLocalStores, eraseUpgradeCopies, localStores } from "./local-stores.ts";
import { healthOf, type NodeHealth } from "./node-health.ts";
import { collectNodeInfo, type NodeInfoSources, withChoice } from "./node-info.ts";
import { type NodeNetwork, socketNetwork } from "./node-network.ts";
import type { NodePath } from "./paths.ts";
import { nodesToUpgrade, upgradePending } from "./pending-upgrade.ts";
import { checkInitPorts, checkJoinPorts } from "./port-conflicts.ts";
import { type AdvertiseOptions, prepareHost } from "./prepare-host.ts";
import { changeRole, noManagerError, type Quorum, quorumOf, waitForRole } from "./quorum.ts";
import { type ClusterJoinOptions, rejoin } from "./rejoin.ts";
import { type HostDeps, Session } from "./session.ts";

export interface ClusterNodeInit extends HostDeps {
  /** Defaults to the real host network. */
  readonly network?: NodeNetwork;
}

/** `wireguard` chooses a free subnet if `wireguardSubnet` is unset. */
export type InitOptions = ClusterOptions & AdvertiseOptions & { readonly wireguard?: boolean };

/**
 * This host's cluster membership, whether or not it has joined yet. Connects the network controller to the
 * cluster. State is persisted locally, so the host keeps working without a manager and across restarts.
 */
export class ClusterNode {
  readonly #init: ClusterNodeInit;
  readonly #network: NodeNetwork;
  readonly records: NodeRecords;
  readonly #dropped: DroppedEntries;
  readonly #etcd: EtcdProcess;
  /** Overlay network support for the controller. */
  readonly overlay: NodeOverlay;
  readonly networks: ClusterNetworks;
  readonly wireguard: WireguardPeers;
  /** Sends RPCs to other nodes and serves RPCs from managers. */
  readonly nodeRpc: NodeRpc;
  #controller: Controller | undefined;
  #session: Session | undefined;
  /** Resolves once {@link start} has finished erasing leftover records. */
  #erased: Promise<unknown> | undefined;

  constructor(init: ClusterNodeInit) {
    const { store, facts, log, clock, random, jobs, features, network = socketNetwork } = init;
    const records = new NodeRecords(new DirStore(store, "node/"), tablesWith(features));
    const wireguard = new WireguardPeers({ facts, clock, records, network });
    // The controller is opened with this node's overlay, and sessions come and go, so both are looked up on use.
    const controller = () => this.#controller;
    const session = () => this.#session;
    this.#init = init;
    this.#network = network;
    this.records = records;
    this.wireguard = wireguard;
    this.#dropped = new DroppedEntries({ records, log, clock });
    this.#etcd = network.etcd(join(init.root, "etcd"), clock, jobs);
    this.nodeRpc = new NodeRpc({ clock, records, hostname: () => network.hostname(), node: this });
    this.overlay = new NodeOverlay({ store, clock, random, records, wireguard, log, controller, session });
    this.networks = new ClusterNetworks({ node: this, session, controller });
  }

  /** Undefined if this host is not in a cluster. */
  get member(): MemberRecord | undefined {
    return this.records.member;
  }

  /** Starts the cluster session if this host has joined a cluster. */
  start(controller: Controller): void {
    this.#controller = controller;
    if (this.member === undefined) {
      // An interrupted restore may have left behind records that contain secrets.
      this.#erased = this.#init.jobs
        .add("stale cluster state cleanup")
        .attempt(() => eraseLocalStores(this.#init.store));
      return;
    }
    this.#session = new Session(this.#init, {
      records: this.records,
      controller,
      overlay: this.overlay,
      dropped: this.#dropped,
      etcd: this.#etcd,
      network: this.#network,
      nodeRpc: this.nodeRpc,
      wireguard: this.wireguard,
    });
    this.#session.run();
  }

  /** Call after {@link start}. See {@link Session.catchUp}. */
  async catchUp(): Promise<void> {
    await this.#session?.catchUp();
  }

  /** Throws FEATURE_MISSING unless the kernel supports what every node needs: overlays and load balancing. */
  requireKernel(neededBy: string): void {
    requireFeatures(this.#init.facts, neededBy, "vxlan", "nftables overlay", "nftables VIP");
  }

  /**
   * Creates a cluster with this host as its first manager. Throws IN_CLUSTER, FEATURE_MISSING, INVALID_OPTION,
   * PORT_IN_USE, or a kernel error if the manager cannot listen. Rolls back on failure.
   */
  async create(options: InitOptions): Promise<MemberRecord> {
    if (this.member !== undefined) throw inCluster();
    this.requireKernel("creating a cluster");
    const { dataPort: data, gossipPort: gossip, listen, advertise } = options;
    checkGossipPort(data, gossip);
    const listenHost = listen?.host ?? (advertise?.includes(":") ? "::" : "0.0.0.0");
    checkInitPorts(this.#init.facts, { manager: listen?.port ?? managerPort, gossip, data }, listenHost);
    const { clock, random, features, facts, nameservers = [] } = this.#init;
    const manager = new Manager(localStores(this.#init.store, undefined).used, clock, random, features);
    const wireguardSubnet = options.wireguard
      ? chooseWireguardSubnet(options.wireguardSubnet, usedPrefixes(facts, nameservers))
      : options.wireguardSubnet;
    await this.#eraseState(); // a crash may have left partial state
    try {
      await manager.create({ ...options, wireguardSubnet });
      return await this.#activate(await firstManager(this.#host, manager, options, "manager"));
    } catch (error) {
      await this.#eraseState();
      throw error;
    }
  }

  /**
   * Restores a cluster from a backup with this host as the only manager. Containers keep running. Throws
   * CLUSTER_IN_USE if a multi-manager cluster still has quorum, or any error from {@link prepareRestore}; in
   * both cases nothing is changed.
   */
  async restore(backup: Uint8Array, addresses: AdvertiseOptions): Promise<MemberRecord> {
    if (this.#hasOtherManagers) {
      const { voters, silent, needed } = await this.quorum();
      if (voters - silent.length >= needed || this.isAwaitingUpgrade)
        throw new WeftError(
          "CLUSTER_IN_USE",
          "the managers still have quorum, so restoring would split the cluster. Stop or demote the other managers first",
        );
    }
    this.requireKernel("restoring a cluster");
    const { member, entries, copies } = await prepareRestore(this.#init, backup, this.records, addresses);
    const isNew = this.member === undefined;
    await this.#session?.close();
    await this.#erased;
    try {
      const { spare } = localStores(this.#init.store, this.member);
      await deleteBatched(spare);
      await writeBatched(spare, entries);
      await this.records.replace(member, copies); // the commit point of the restore
      if (isNew) return await this.#activate(member);
    } finally {
      if ((!isNew || this.member === undefined) && this.#controller !== undefined)
        this.start(this.#controller); // erases the spare store
    }
    await this.#joined.update();
    await this.#controller?.repair(); // the backup may have other tunnel addresses, or no tunnel
    for (const network of this.records.networks) await this.overlay.recall(network);
    return member;
  }

  /**
   * Joins a cluster, or reconnects to the current one at a new address. Throws IN_CLUSTER or any error from
   * {@link prepareHost} or joinCluster().
   */
  async join(options: ClusterJoinOptions): Promise<MemberRecord> {
    if (this.#session !== undefined) return rejoin(this.#init, this.#session, options);
    const { token, manager, advertise, dataPath } = options;
    if (token === undefined)
      throw new WeftError(
        "INVALID_JOIN_TOKEN",
        "--token is required. Run `weft cluster join-token worker` on a manager to get one",
      );
    this.requireKernel("joining a cluster");
    const { dataPort, usesWireguard } = parseJoinToken(token);
    checkJoinPorts(this.#init.facts, { data: dataPort });
    const wireguard = prepareHost(this.#init.facts, this.#init.random, token, options);
    const signingKey = newSigningKey(this.#init.random);
    const info = await collectNodeInfo(
      this.#host,
      { advertise, dataPath, manager, wireguard, signingKey },
      usesWireguard,
    );
    const admission = await joinCluster(
      { dial: this.#network.dial, clock: this.#init.clock },
      manager,
      token,
      info,
    );
    return this.#activate({
      ...admission,
      manager,
      advertise,
      dataPath,
      wireguard,
      signingKey,
      chosen: withChoice([], info),
    });
  }

  /**
   * Leaves the cluster and removes its networks from this host. Throws NOT_IN_CLUSTER. Without `force`, also
   * throws CLUSTER_IN_USE if containers are attached or this is the last manager, NODE_IN_USE if it is a
   * required relay, or MANAGER_UNREACHABLE.
   */
  async leave({ force }: { readonly force: boolean }): Promise<void> {
    const session = this.#joined;
    if (!force) assertCanLeave(this.#controller, this.isLastManager, this.records);
    if (isWeftError(session.removal, "NODE_CLONED")) return this.#teardown(session); // the original stays in the cluster
    try {
      if (this.isQuorumMember) await this.setRole(this.records.joined.node, "worker", { force });
      await session.managers.call(managerRoutes.leave, { Force: force });
    } catch (error) {
      if (!force && !isWeftError(error, "NODE_REMOVED")) throw error;
    }
    await this.#teardown(session);
  }

  /** On uninstall, erases local etcd data and force-leaves the cluster. Throws manager errors. */
  async decommission(): Promise<void> {
    await this.#etcd.erase();
    if (this.member === undefined || this.isLastManager) return;
    const { clock, random } = this.#init;
    const managers = new Managers({ records: this.records, network: this.#network, clock, random });
    await managers.call(managerRoutes.leave, { Force: true }).finally(() => managers.reconnect());
  }

  /** Whether this host is currently running a {@link manager}. */
  get isManager(): boolean {
    return this.#session?.role.manager !== undefined;
  }

  /** Whether this host is a manager with quorum. Unlike {@link quorum}, uses only local state. */
  get hasQuorum(): boolean {
    return (this.#session?.role.leadership ?? "no quorum") !== "no quorum";
  }

  /** The local manager. Throws NOT_IN_CLUSTER, NOT_A_MANAGER, NO_QUORUM, NODE_CLONED or UPGRADE_PENDING. */
  get manager(): Manager {
    const { role, removal } = this.#joined;
    if (role.manager !== undefined) return role.manager;
    if (isWeftError(removal, "NODE_CLONED")) throw removal;
    if (role.isAwaitingUpgrade) throw upgradePending([]);
    throw role.formatError ?? noManagerError(this.records, this.#etcd.lastMessage);
  }

  /** Whether this host is a manager that serves nothing until the other managers are upgraded. */
  get isAwaitingUpgrade(): boolean {
    return this.#session?.role.isAwaitingUpgrade ?? false;
  }

  /** Throws UPGRADE_PENDING on a manager if a live node could not receive a change to the records. */
  async requireUpgraded(): Promise<void> {
    const nodes = this.#session === undefined ? [] : await nodesToUpgrade(this.#session);
    if (nodes.length > 0) throw upgradePending(nodes);
  }

  /** See {@link healthOf}. Undefined outside a cluster or on a clone. */
  async health(options = { recheck: true }): Promise<NodeHealth | undefined> {
    if (isWeftError(this.#session?.removal, "NODE_CLONED")) return undefined; // other findings would mask the root cause
    const { EtcdVersion } = await this.#network.installedEtcd();
    return this.#session && healthOf(this.#session, this, EtcdVersion, options);
  }

  /** Reprobes the paths to live nodes and returns the paths to all nodes. Throws NOT_IN_CLUSTER. */
  async checkPaths(): Promise<readonly NodePath[]> {
    await this.#joined.checkPaths({ again: true });
    return this.#joined.paths.all();
  }

  /** Whether this host is currently streaming records from a manager. */
  get isFollowing(): boolean {
    return this.#session?.follower.isFollowing ?? false;
  }

  /**
   * Whether the cluster's VXLAN ports are bound. A tunnel created on those ports any earlier would be
   * mistaken for a conflict with another process.
   */
  get hasTunnelPorts(): boolean {
    return this.#session?.tunnels.hasPorts ?? false;
  }

  /** Undefined until gossip has started. */
  get gossip(): Pick<EndpointGossip, "ping" | "lastPacketFrom" | "counters"> | undefined {
    return this.#session?.gossip;
  }

  /** Number of gossip entries rejected since the daemon started. */
  get droppedEntries(): number {
    return this.#dropped.count;
  }

  /** Whether gossip considers a node alive. For scheduling status, see Manager.statusOf(). */
  isAlive(node: Id): boolean {
    return this.#session?.gossip?.isAlive(node) ?? node === this.member?.node;
  }

  /** Whether this host is a voter in a multi-manager cluster. */
  get isQuorumMember(): boolean {
    return this.records.own?.membership?.state === "voter" && this.#hasOtherManagers;
  }

  /** Polls the managers to check quorum. Throws NOT_IN_CLUSTER. */
  quorum(): Promise<Quorum> {
    return quorumOf(this.#joined);
  }

  /** Promotes or demotes a node; see {@link changeRole}. */
  setRole(node: Id, role: Role, { force = false } = {}): Promise<void> {
    return changeRole(this.#joined, this.manager, node, role, force);
  }

  /** The client for manager RPCs. Throws NOT_IN_CLUSTER. */
  get managers(): Managers {
    return this.#joined.managers;
  }

  /** Handles controller events. Safe to call before {@link start}. */
  handleEvent({ event }: ControllerEvent): void {
    if (event !== "states-lost") return;
    this.overlay.peers.renew();
    void this.#session?.update();
  }

  /** Stops the node but leaves containers running. With `reason`, sends a shutdown notice first. */
  async close(reason?: ShutdownNotice["Reason"]): Promise<void> {
    const session = this.#session;
    this.nodeRpc.close();
    if (reason !== undefined) await session?.announceShutdown(reason);
    this.#session = undefined;
    await session?.close();
  }

  get #host(): NodeInfoSources {
    const { facts, nameservers } = this.#init;
    return { facts, nameservers, network: this.#network, controller: this.#controller };
  }

  get #joined(): Session {
    if (this.#session === undefined) throw notInCluster();
    return this.#session;
  }

  get #hasOtherManagers(): boolean {
    return votersAmong(this.records.nodes).some(({ id }) => id !== this.member?.node);
  }

  get isLastManager(): boolean {
    return this.member?.management !== undefined && !this.#hasOtherManagers;
  }

  async #activate(member: MemberRecord): Promise<MemberRecord> {
    await this.records.putMember(member);
    if (this.#controller !== undefined) this.start(this.#controller);
    const session = this.#joined;
    await within(this.#init.clock, readyTimeoutMs, session.ready);
    let problem = session.startFailure;
    if (member.management === undefined) problem ??= await this.#checkTunnel();
    if (member.management === undefined && this.records.own?.role === "manager")
      problem ??= await waitForRole(session, member.node, "manager").catch((error: unknown) => error);
    if (problem === undefined) return member;
    const gossip = this.records.fabric?.gossipPort;
    // A voter must leave gracefully, or the other managers may lose quorum.
    await this.leave({ force: this.records.own?.membership?.state !== "voter" });
    // A joining node learns the gossip port only after it is admitted.
    if (member.management === undefined && gossip !== undefined) checkJoinPorts(this.#init.facts, { gossip });
    throw problem;
  }

  /** Waits for a joining node's tunnels. Returns an error if no relay, and therefore no manager, is reachable. */
  async #checkTunnel(): Promise<WeftError | undefined> {
    if (await this.wireguard.untilConnected()) return undefined;
    const { own } = this.records;
    const manager = this.wireguard.statuses().find(({ node }) => node.role === "manager");
    if (own === undefined || manager === undefined) return undefined;
    return new WeftError("MANAGER_UNREACHABLE", `cannot join the cluster: ${blockedText(own, manager)}`);
  }

  /** Removes all cluster state from this host. If it fails, {@link leave} can be retried. */
  async #teardown(session: Session): Promise<void> {
    await session.close({ leaves: true });
    for (const feature of this.#init.features)
      if (this.#controller !== undefined) await feature.leave?.(this.#controller);
    await deleteClusterNetworks(this.#controller);
    notifyPlugins(this.#controller, this.records, this.isLastManager, this.#init.log);
    this.overlay.peers.clear();
    await this.#eraseState();
    eraseUpgradeCopies(this.#init);
    for (const part of hostParts) await this.#controller?.planHost(part);
    await this.#controller?.idle(); // a new cluster needs the ports
    this.#session = undefined;
  }

  async #eraseState(): Promise<void> {
    await this.#erased;
    await this.records.erase();
    await eraseLocalStores(this.#init.store);
    await this.#etcd.erase();
  }
}

/** How long a join waits for cluster networks before leaving their setup to the background. */
const readyTimeoutMs = 10_000;
