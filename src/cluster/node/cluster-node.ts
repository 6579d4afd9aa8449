import { join } from "node:path";
import type { Controller, ControllerEvent } from "../../cnm/index.ts";
import {
  type Clock,
  compact,
  type Id,
  isWeftError,
  type Jobs,
  type Random,
  WeftError,
  within,
} from "../../core/index.ts";
import { hostParts } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import { deleteInPieces, FolderStore, type Store, writeInPieces } from "../../store/index.ts";
import type { EtcdProcess } from "../etcd/etcd-process.ts";
import type { ClusterFeature } from "../feature.ts";
import type { Role } from "../identity/index.ts";
import { type ClusterOptions, Manager } from "../manager/manager.ts";
import { votersAmong } from "../manager/records.ts";
import { managerRoutes } from "../manager/routes.ts";
import { tablesWith } from "../manager/tables.ts";
import type { Goodbye } from "../protocol.ts";
import { Questions } from "../questions/questions.ts";
import { WireguardPeers } from "../wireguard/wireguard-peers.ts";
import { ClusterNetworks } from "./cluster-networks.ts";
import { DroppedEntries } from "./dropped-entries.ts";
import type { EndpointGossip } from "./endpoint-gossip.ts";
import { firstManager, type HostAddresses, restoredManager } from "./first-manager.ts";
import { deleteClusterNetworks, refuseToLeave, tellPluginsOfEnd } from "./leaving.ts";
import { Managers } from "./managers.ts";
import type { MemberRecord } from "./member-record.ts";
import { type FactSources, nodeFacts, withChoice } from "./node-facts.ts";
import { healthOf, type NodeHealth } from "./node-health.ts";
import type { NodeLog } from "./node-log.ts";
import { type NodeNetwork, socketNetwork } from "./node-network.ts";
import { NodeOverlay } from "./node-overlay.ts";
import { inCluster, NodeRecords, notInCluster } from "./node-records.ts";
import { eraseOwnStores, ownStores } from "./own-stores.ts";
import type { NodePath } from "./paths.ts";
import { prepareHost } from "./prepare-host.ts";
import {
  changeRole,
  type Quorum,
  type QuorumParts,
  quorumOf,
  untilRoleTaken,
  whyNoManager,
} from "./quorum.ts";
import { type JoinOptions, rejoin } from "./rejoin.ts";
import { Session } from "./session.ts";
import { refuseSharedPort } from "./tunnel-ports.ts";

/** The parts of a host that {@link ClusterNode} uses. */
export interface ClusterNodeInit {
  /** The controller's store. */
  readonly store: Store;
  /** The folder of the daemon's data. */
  readonly root: string;
  readonly facts: HostFacts;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: NodeLog;
  readonly jobs: Jobs;
  readonly features: readonly ClusterFeature[];
  /** Default: the machine's own. */
  readonly network?: NodeNetwork;
}

/** What the user chose for a new cluster. */
export type InitOptions = ClusterOptions & HostAddresses;

/**
 * This host as a node of a cluster, or as a host that can become one. It connects the controller with the cluster.
 * Everything it needs is in the host's store, so the host goes on without a manager, and after a restart.
 */
export class ClusterNode {
  readonly #init: ClusterNodeInit;
  readonly #records: NodeRecords;
  readonly #dropped: DroppedEntries;
  readonly #etcd: EtcdProcess;
  /** What the controller needs for overlay networks. */
  readonly overlay: NodeOverlay;
  readonly networks: ClusterNetworks;
  readonly wireguard: WireguardPeers;
  /** How this host asks other nodes, and answers the managers. */
  readonly questions: Questions;
  #controller: Controller | undefined;
  #session: Session | undefined;
  /** Resolves when {@link start} no longer erases records. */
  #erased: Promise<unknown> | undefined;

  constructor(init: ClusterNodeInit) {
    const { store, log, clock, random, jobs, features } = init;
    this.#init = init;
    this.#records = new NodeRecords(new FolderStore(store, "node/"), tablesWith(features));
    this.#dropped = new DroppedEntries({ records: this.#records, log, clock });
    this.#etcd = this.#network.etcd(join(init.root, "etcd"), clock, jobs);
    this.questions = new Questions({
      ...init,
      records: this.#records,
      hostname: () => this.#network.hostname(),
      manager: () => this.manager,
      managers: () => this.managers,
    });
    this.wireguard = new WireguardPeers({ ...init, records: this.#records, network: this.#network });
    this.overlay = new NodeOverlay({
      store,
      clock,
      random,
      records: this.#records,
      ask: (network, request) => this.managers.call(managerRoutes.assignAddresses, request, network),
      subscribe: (network) => this.managers.call(managerRoutes.subscribe, undefined, network),
      untilUsable: () => this.#session?.addresses.untilCompared(),
      onIpamError: (error) => log.warn({ err: error }, "cannot get spare addresses"),
      gossip: () => this.#session?.gossip,
      controller: () => this.#controller,
      etcdPeers: () => this.#session?.role.etcdPeers(),
      wireguard: () => (this.#session?.removal === undefined ? this.wireguard.desired() : undefined),
      removal: () => this.#session?.removal,
      failureOf: (network) => this.#session?.networks.failureOf(network),
      onJoin: (network) => this.#session?.remotes.check(network),
      onEncryptionChange: () => void this.#session?.update(),
    });
    this.networks = new ClusterNetworks({
      node: this,
      session: () => this.#session,
      controller: () => this.#controller,
    });
  }

  /** Undefined if this host is in no cluster. */
  get member(): MemberRecord | undefined {
    return this.#records.member;
  }

  get records(): NodeRecords {
    return this.#records;
  }

  /** Takes part in the cluster, if this host is a node. */
  start(controller: Controller): void {
    this.#controller = controller;
    if (this.member === undefined) {
      // A killed restore may have left records, and they have secrets.
      this.#erased = this.#init.jobs
        .add("records of no cluster")
        .attempt(() => eraseOwnStores(this.#init.store));
      return;
    }
    this.#session = new Session({
      ...this.#init,
      network: this.#network,
      overlay: this.overlay,
      wireguard: this.wireguard,
      records: this.#records,
      dropped: this.#dropped,
      controller,
      ownStores: ownStores(this.#init.store, this.member),
      etcd: this.#etcd,
    });
    this.#session.run();
  }

  /**
   * Creates a cluster with this host as its first manager and first node. Throws IN_CLUSTER, INVALID_OPTION, PORT_IN_USE, and the
   * kernel's errors if the manager cannot listen; then there is no cluster.
   */
  async create(options: InitOptions): Promise<MemberRecord> {
    if (this.member !== undefined) throw inCluster();
    refuseSharedPort(options.dataPort, options.gossipPort);
    const { clock, random, features } = this.#init;
    const manager = new Manager(ownStores(this.#init.store, undefined).used, clock, random, features);
    await this.#forgetCluster(); // a crash may have left a part of one
    try {
      await manager.create(options);
      return await this.#become(await firstManager(this.#host, manager, options, "manager"));
    } catch (error) {
      await this.#forgetCluster();
      throw error;
    }
  }

  /**
   * Makes this host the only manager of the cluster in a backup. Its containers go on. Throws CLUSTER_IN_USE while several managers
   * have a quorum, and the errors of {@link restoredManager}; then nothing has changed.
   */
  async restore(backup: Uint8Array, addresses: HostAddresses): Promise<MemberRecord> {
    if (this.#hasOtherManagers) {
      const { voters, silent, needed } = await this.quorum();
      if (voters - silent.length >= needed)
        throw new WeftError(
          "CLUSTER_IN_USE",
          "the cluster's managers have a quorum, and a restore would split the cluster: stop or demote the other managers first",
        );
    }
    const { member, entries, copies } = await restoredManager(this.#init, backup, this.#records, addresses);
    const isNew = this.member === undefined;
    await this.#session?.close();
    await this.#erased;
    try {
      const { spare } = ownStores(this.#init.store, this.member);
      await deleteInPieces(spare);
      await writeInPieces(spare, entries);
      await this.#records.replace(member, copies); // a kill before this line leaves the host as it was
      if (isNew) return await this.#become(member);
    } finally {
      if ((!isNew || this.member === undefined) && this.#controller !== undefined)
        this.start(this.#controller); // it erases the spare records
    }
    await this.#joined.update();
    for (const network of this.#records.networks) await this.overlay.recall(network);
    return member;
  }

  /**
   * Lets this host join a cluster, or lets a node find its own cluster again at another address. Throws IN_CLUSTER,
   * and the errors of {@link prepareHost} and of joinCluster().
   */
  async join(options: JoinOptions): Promise<MemberRecord> {
    if (this.#session !== undefined) return rejoin(this.#init, this.#quorumParts, options);
    const { token, manager, advertise, dataPath } = options;
    if (token === undefined)
      throw new WeftError(
        "INVALID_JOIN_TOKEN",
        "--token is missing: on a manager, `weft cluster join-token worker` prints it",
      );
    const wireguard = prepareHost(this.#init.facts, this.#init.random, token, options);
    const facts = await nodeFacts(this.#host, { advertise, dataPath, manager, wireguard });
    const admission = await this.#network.join(manager, token, facts);
    return this.#become({
      ...admission,
      manager,
      advertise,
      dataPath,
      wireguard,
      chosen: withChoice([], facts),
    });
  }

  /**
   * Lets this host leave its cluster, and removes the cluster's networks from it. Throws NOT_IN_CLUSTER, and unless `force`
   * is set, CLUSTER_IN_USE if containers are on these networks or if this is the cluster's last manager,
   * NODE_IN_USE if other nodes need it as a relay, and MANAGER_UNREACHABLE.
   */
  async leave({ force }: { readonly force: boolean }): Promise<void> {
    const session = this.#joined;
    if (!force) refuseToLeave(this.#controller, this.#isLastManager, this.#records);
    if (isWeftError(session.removal, "NODE_CLONED")) return this.#end(session); // the original stays in the cluster
    try {
      if (this.isOneOfManagers) await this.setRole(this.#records.joined.node, "worker", { force });
      await session.managers.call(managerRoutes.leave, { Force: force });
    } catch (error) {
      if (!force && !isWeftError(error, "NODE_REMOVED")) throw error;
    }
    await this.#end(session);
  }

  /**
   * Tells a manager that this host leaves the cluster, and deletes this host's etcd. For a host from which weft is removed. Throws
   * a manager's errors.
   */
  async leaveForGood(): Promise<void> {
    await this.#etcd.erase();
    if (this.member === undefined || this.#isLastManager) return;
    const managers = new Managers({
      ...this.#init,
      network: this.#network,
      records: this.#records,
      gossip: () => undefined,
    });
    await managers.call(managerRoutes.leave, { Force: true });
  }

  /** Whether this host has a {@link manager} now. */
  get isManager(): boolean {
    return this.#session?.role.manager !== undefined;
  }

  /** Whether this host is a manager whose records follow the cluster. Unlike {@link quorum}, it asks nobody. */
  get hasQuorum(): boolean {
    return (this.#session?.role.leadership ?? "no quorum") !== "no quorum";
  }

  /** This host's manager. Throws NOT_IN_CLUSTER, NOT_A_MANAGER, NO_QUORUM and NODE_CLONED. */
  get manager(): Manager {
    const { role, removal } = this.#joined;
    if (role.manager !== undefined) return role.manager;
    if (isWeftError(removal, "NODE_CLONED")) throw removal;
    throw whyNoManager(this.#records, this.#etcd.lastWords);
  }

  /** Checks this host's part in the cluster, which can take some seconds. Undefined if this host is in no cluster, or is a clone. */
  async health(): Promise<NodeHealth | undefined> {
    if (isWeftError(this.#session?.removal, "NODE_CLONED")) return undefined; // its silent nodes would only hide that cause
    return this.#session && healthOf(this.#quorumParts, this);
  }

  /** Checks the ways to the nodes that answer anew, and returns the ways to all nodes. Throws NOT_IN_CLUSTER. */
  async checkPaths(): Promise<readonly NodePath[]> {
    await this.#joined.checkPaths({ again: true });
    return this.#joined.paths.all();
  }

  /** Whether this host gets a manager's records now. */
  get isFollowing(): boolean {
    return this.#session?.follower.isFollowing ?? false;
  }

  /** Whether this host has the ports of the cluster's tunnels. Until then, another tunnel there would look like another program's. */
  get hasTunnelPorts(): boolean {
    return this.#session?.tunnels.hasPorts ?? false;
  }

  /** Undefined until this host gossips. */
  get gossip(): Pick<EndpointGossip, "ping" | "lastPacketFrom" | "counters"> | undefined {
    return this.#session?.gossip;
  }

  /** How many entries of gossip did not count since the daemon's start. */
  get droppedEntries(): number {
    return this.#dropped.count;
  }

  /** Whether gossip hears a node. It says nothing about the node's tasks: see Manager.statusOf(). */
  isAlive(node: Id): boolean {
    return this.#session?.gossip?.isAlive(node) ?? node === this.member?.node;
  }

  /** Whether other managers count on this host's vote. */
  get isOneOfManagers(): boolean {
    return this.#records.own?.membership?.state === "voter" && this.#hasOtherManagers;
  }

  /** Asks the managers whether they answer. Throws NOT_IN_CLUSTER. */
  quorum(): Promise<Quorum> {
    return quorumOf(this.#quorumParts);
  }

  /** Promotes or demotes a node; see {@link changeRole}. */
  setRole(node: Id, role: Role, { force = false } = {}): Promise<void> {
    return changeRole(this.#quorumParts, this.manager, node, role, force);
  }

  /** The way to the managers. Throws NOT_IN_CLUSTER. */
  get managers(): Managers {
    return this.#joined.managers;
  }

  /** Takes the controller's events, also those from before {@link start}. */
  handleEvent({ event }: ControllerEvent): void {
    if (event !== "states-lost") return;
    this.overlay.peers.renew();
    void this.#session?.update();
  }

  /** Stops. The containers continue, and the next start takes them up again. With `reason`, tells a manager first. */
  async close(reason?: Goodbye["Reason"]): Promise<void> {
    const session = this.#session;
    this.questions.close();
    if (reason !== undefined) await session?.sayGoodbye(reason);
    this.#session = undefined;
    await session?.close();
  }

  get #host(): FactSources {
    return { ...this.#init, ...compact({ controller: this.#controller }) };
  }

  get #network(): NodeNetwork {
    return this.#init.network ?? socketNetwork;
  }

  get #joined(): Session {
    if (this.#session === undefined) throw notInCluster();
    return this.#session;
  }

  get #quorumParts(): QuorumParts {
    return { ...this.#init, session: this.#joined, records: this.#records };
  }

  get #hasOtherManagers(): boolean {
    return votersAmong(this.#records.nodes).some(({ id }) => id !== this.member?.node);
  }

  get #isLastManager(): boolean {
    return this.member?.management !== undefined && !this.#hasOtherManagers;
  }

  async #become(member: MemberRecord): Promise<MemberRecord> {
    await this.#records.putMember(member);
    if (this.#controller !== undefined) this.start(this.#controller);
    const session = this.#joined;
    await within(this.#init.clock, readyTimeoutMs, session.ready);
    let problem = session.startFailure;
    if (member.management === undefined && this.#records.own?.role === "manager")
      problem ??= await untilRoleTaken(this.#quorumParts, member.node, "manager").catch(
        (error: unknown) => error,
      );
    if (problem === undefined) return member;
    // With a vote, this host has to leave in order, or the other managers may lose their quorum.
    await this.leave({ force: this.#records.own?.membership?.state !== "voter" });
    throw problem;
  }

  /** Removes everything of the cluster from this host. After an error, {@link leave} can try again. */
  async #end(session: Session): Promise<void> {
    await session.close({ leaves: true });
    for (const feature of this.#init.features)
      if (this.#controller !== undefined) await feature.leave?.(this.#controller);
    await deleteClusterNetworks(this.#controller);
    tellPluginsOfEnd(this.#controller, this.#records, this.#isLastManager, this.#init.log);
    this.overlay.peers.end();
    await this.#forgetCluster();
    for (const part of hostParts) await this.#controller?.planHost(part);
    await this.#controller?.idle(); // a new cluster needs the ports
    this.#session = undefined;
  }

  /** Erases everything that this host's store has about the cluster. */
  async #forgetCluster(): Promise<void> {
    await this.#erased;
    await this.#records.erase();
    await eraseOwnStores(this.#init.store);
    await this.#etcd.erase();
  }
}

/** How long a host that joins waits for the cluster's networks, in ms. It gets them later if a manager is slow. */
const readyTimeoutMs = 10_000;
