import {
  type Clock,
  type Id,
  type IpAddress,
  isWeftError,
  type Job,
  type Jobs,
  KeyedLock,
  type Random,
  type WeftError,
  waitUntil,
  within,
} from "../../core/index.ts";
import { freeBytes, type Store } from "../../core/store/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import { NodeCertificate } from "../ca/node-certificate.ts";
import { writeEntry } from "../endpoints/endpoint-entry.ts";
import type { EndpointGossip } from "../endpoints/endpoint-gossip.ts";
import { GossipController } from "../endpoints/gossip-controller.ts";
import { RemoteEndpoints, type RemoteEndpointsInit } from "../endpoints/remote-endpoints.ts";
import type { ClusterFeature, NodeJob } from "../feature.ts";
import { AddressController } from "../ipam/address-controller.ts";
import { Heartbeats } from "../liveness/heartbeats.ts";
import { HostProbes, probeIntervalMs } from "../liveness/host-probes.ts";
import { isDiskFull, type NodeCondition, notReadyReasonOf } from "../liveness/not-ready-reason.ts";
import type { NodeLog } from "../node-log.ts";
import { NetworkController } from "../overlay/network-controller.ts";
import { TunnelController } from "../overlay/tunnel-controller.ts";
import { type Heartbeat, maxMessageLength, protocolVersion, type ShutdownNotice } from "../protocol.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { type NodeStatus, nodeStatus } from "../records/node-status.ts";
import { uniqueNameOf } from "../records/records.ts";
import { Managers } from "../rpc/managers.ts";
import { ReverseConnections } from "../rpc/reverse-connections.ts";
import { reconcileOwnKey } from "../wireguard/own-key.ts";
import { WireguardController } from "../wireguard/wireguard-controller.ts";
import { followConversion } from "./follow-conversion.ts";
import { eraseUpgradeCopies, localStores } from "./local-stores.ts";
import { ManagerRole } from "./manager-role.ts";
import type { ManagerTermInit } from "./manager-term.ts";
import { NodeInfoController } from "./node-info-controller.ts";
import { Paths } from "./paths.ts";
import { RecordFollower, type RecordUpdate } from "./record-follower.ts";

/** Interval of the periodic resync, which catches changes that raise no event. */
const resyncIntervalMs = 5000;
/** How often a node checks its manager's liveness in gossip. */
const managerCheckMs = 1000;
/** How long a path check waits to report its result. Without quorum, an update can block much longer. */
const mtuReportMs = 2000;
/**
 * How long a restarted node waits for what it missed before it relies on its stored state, since a manager or
 * node may be down. DNS queries wait for this, and musl gives up on them after 5 s.
 */
const catchUpMs = 4000;

/** What the daemon provides to the cluster code. */
export interface HostDeps {
  /** The controller's store. */
  readonly store: Store;
  /** The daemon's data directory. */
  readonly root: string;
  readonly facts: HostFacts;
  /** The name servers in the daemon's configuration, which new subnets must avoid. */
  readonly nameservers?: readonly IpAddress[];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: NodeLog;
  readonly jobs: Jobs;
  readonly features: readonly ClusterFeature[];
}

/** The parts of a node that outlive its sessions. */
export interface NodeParts
  extends Pick<RemoteEndpointsInit, "records" | "controller" | "overlay" | "dropped">,
    Pick<ManagerTermInit, "etcd" | "network" | "nodeRpc" | "wireguard"> {}

/**
 * Runs while this host is in a cluster, continuously reconciling it with the managers' records. Each concern
 * has its own class and job, so they can fail and recover independently.
 */
export class Session {
  readonly #host: HostDeps;
  readonly #parts: NodeParts;
  /** Aborting `#stop` halts all jobs. Aborting `#closed` also stops reporting the node's removal. */
  readonly #stop = new AbortController();
  readonly #closed = new AbortController();
  readonly #lock = new KeyedLock();
  /** The queued update, if it has not started yet. */
  #next: Promise<void> | undefined;
  #isNotifyingPlugins = false;
  /** Whether a manager has sent this session the current records. */
  #hasSnapshot = false;
  readonly records: NodeRecords;
  readonly clock: Clock;
  /** The job group that stops with this session. */
  readonly jobs: Jobs;
  readonly managers: Managers;
  readonly role: ManagerRole;
  readonly tunnels: TunnelController;
  readonly #wireguard: WireguardController;
  readonly networks: NetworkController;
  /** Path MTU discovery for the other nodes. */
  readonly paths: Paths;
  readonly remotes: RemoteEndpoints;
  readonly follower: RecordFollower;
  readonly addresses: AddressController;
  readonly #heartbeats: Heartbeats;
  readonly #reverse = new ReverseConnections((request) => this.#parts.nodeRpc.serve(request));
  readonly certificate: NodeCertificate;
  readonly #nodeInfo: NodeInfoController;
  readonly #gossip: GossipController;
  /** One job for each step of {@link update}. */
  readonly #steps: ReturnType<typeof updateJobs>;
  readonly #featureJobs: readonly (readonly [Job, NodeJob])[];
  readonly #removal: Job;
  /** Resolves once this host has received the node list and created the cluster networks. */
  readonly ready: Promise<void>;
  #markReady = () => {};

  /** Builds each part from the ones above it. Only gossip, which starts later, is looked up on use. */
  constructor(host: HostDeps, parts: NodeParts) {
    const { facts, nameservers, features, clock, random, log } = host;
    const { records, controller, overlay, dropped, etcd, network, nodeRpc, wireguard } = parts;
    const jobs = host.jobs.group(this.#stop.signal, "cluster");
    const gossip = () => this.gossip;
    const wake = () => void this.update();
    const onRecords = (update: RecordUpdate) => this.#onRecords(update);
    const onRemoved = (error: WeftError) => void this.#onRemoved(error);
    this.#host = host;
    this.#parts = parts;
    this.records = records;
    this.clock = clock;
    this.jobs = jobs;
    this.#steps = updateJobs(jobs);
    this.#removal = host.jobs.group(this.#closed.signal, "cluster").add("manager");

    const managers = new Managers({ records, network, clock, random, gossip });
    const probes = new HostProbes(clock, (to) => network.probe(to));
    this.managers = managers;
    const role = new ManagerRole({
      records,
      controller,
      wireguard,
      nodeRpc,
      features,
      localStores: localStores(host.store, records.member),
      eraseCopies: () => eraseUpgradeCopies(host),
      etcd,
      managers,
      probes,
      network,
      clock,
      random,
      log,
      jobs,
      wake,
    });
    this.role = role;
    this.tunnels = new TunnelController({ controller, overlay, facts, jobs });
    this.#wireguard = new WireguardController({ wireguard, controller, facts, network, clock, jobs });
    this.networks = new NetworkController({ records, controller, overlay, jobs });
    this.paths = new Paths({ records, facts, clock, network });
    this.remotes = new RemoteEndpoints({
      records,
      controller,
      overlay,
      dropped,
      features,
      probes,
      gossip,
      clock,
      jobs,
    });
    const unsubscribe = records.changedKeys.subscribe((keys) => this.remotes.handleRecords(keys));
    this.#stop.signal.addEventListener("abort", unsubscribe);
    this.#gossip = new GossipController({
      records,
      controller,
      overlay,
      dropped,
      remotes: this.remotes,
      network,
      clock,
      random,
      log,
    });
    const nodeInfo = new NodeInfoController({
      records,
      controller,
      managers,
      nodeRpc,
      etcd,
      paths: this.paths,
      facts,
      network,
      nameservers,
      clock,
      random,
      onCloned: onRemoved,
    });
    this.#nodeInfo = nodeInfo;
    const follower = new RecordFollower({ records, managers, controller, clock, jobs, onRecords, onRemoved });
    this.follower = follower;
    const { ipam } = overlay;
    this.addresses = new AddressController({ records, managers, ipam, follower, nodeInfo, clock, jobs });
    this.#heartbeats = new Heartbeats({
      records,
      managers,
      clock,
      random,
      jobs,
      stream: follower.job,
      payload: () => this.#payload(),
      onRenewalDue: wake,
    });
    this.certificate = new NodeCertificate({ records, managers, role, heartbeats: this.#heartbeats });
    const networkError = (id: Id) => this.networks.failureOf(id);
    const node = { records, managers, controller, jobs, networkError };
    this.#featureJobs = features
      .flatMap((feature) => feature.nodeJobs?.(node) ?? [])
      .map((one) => [jobs.add(one.name), one]);
    followConversion({ records, nodeRpc, follower, wireguard, facts, clock, settle: () => this.#settle() });
    this.ready = new Promise((resolve) => {
      this.#markReady = resolve;
    });
  }

  /** Undefined until the first records arrive from a manager. */
  get gossip(): EndpointGossip | undefined {
    return this.#gossip.gossip;
  }

  /** The error, if any, that kept WireGuard, the manager server or gossip from starting. */
  get startFailure(): unknown {
    return this.#wireguard.failure ?? this.#steps.role.failure ?? this.#steps.gossip.failure;
  }

  /** The error a manager returned if this node was removed or is a clone of another node. */
  get removal(): unknown {
    return this.#removal.failure;
  }

  /** Starts the background jobs, which run until {@link close}. */
  run(): void {
    const { records, managers } = this;
    const repeat = (name: string, delayMs: number, work: () => unknown) =>
      void this.jobs.add(name).repeat({ delayMs }, work);
    this.role.start();
    void this.#notifyPlugins(); // after a reboot, containers start before the first update ends
    repeat("host", resyncIntervalMs, () => this.update());
    repeat("manager selection", managerCheckMs, () => managers.check());
    repeat("other managers", resyncIntervalMs, () => records.joined.management && managers.followRestore());
    repeat("reverse connections", managerCheckMs, () => this.#reverse.reconcile(managers.callers()));
    repeat("unreachable host probes", probeIntervalMs, () => this.remotes.probe());
    void this.#wireguard.reconcile(); // the first update may wait for a manager
    this.follower.run();
    this.addresses.run();
    this.#heartbeats.run();
  }

  /**
   * Reconciles the host with the records, in dependency order. Calls made during an update are coalesced into
   * the next one. Never rejects.
   */
  update(): Promise<void> {
    this.#next ??= this.#lock.run("update", async () => {
      await Promise.resolve(); // until #next is set
      this.#next = undefined;
      const steps = this.#steps;
      const isKnown = this.records.own !== undefined; // records may arrive mid-update
      await steps.records.attempt(() => this.records.save());
      await this.tunnels.syncGuard();
      await this.#wireguard.reconcile();
      await this.tunnels.syncPorts();
      await steps.role.attempt(() => this.role.reconcile());
      await steps.certificate.attempt(() => this.certificate.reconcile());
      await steps.gossip.attempt(() => this.#gossip.reconcile());
      await steps.key.attempt(() => reconcileOwnKey(this.records, this.#host.random));
      await steps.facts.attempt(() => this.#nodeInfo.reconcile());
      await this.networks.reconcile();
      for (const [job, nodeJob] of this.#featureJobs) await job.attempt(() => nodeJob.run());
      await steps.remotes.attempt(() => this.remotes.recheck());
      this.#heartbeats.sendIfChanged();
      void this.checkPaths();
      void this.#notifyPlugins();
      if (isKnown) this.#markReady();
    });
    return this.#next;
  }

  /**
   * Resolves once the host has the records and endpoints that were added while its daemon was down, or after
   * {@link catchUpMs}. Never rejects.
   */
  async catchUp(): Promise<void> {
    const { signal } = this.#stop;
    const until = (isDone: () => boolean) =>
      waitUntil(this.clock, { timeoutMs: catchUpMs, intervalMs: 20 }, () => signal.aborted || isDone());
    const load = async () => {
      await until(() => this.#hasSnapshot || isWeftError(this.follower.job.failure, "INCOMPATIBLE_PEER"));
      if (!signal.aborted) await this.update();
      await until(() => this.remotes.isCurrent);
      await this.remotes.applied;
    };
    await within(this.clock, catchUpMs, load());
  }

  /** Resolves once the host, and its record on the managers, match the current records. Throws if a part fails. */
  async #settle(): Promise<void> {
    await this.#nodeInfo.reconcileNow();
    await waitUntil(this.clock, { timeoutMs: catchUpMs, intervalMs: 20 }, () => this.#nodeInfo.isRecorded);
    await this.update();
    await this.remotes.applied;
    await this.#parts.controller.repair();
    const { records, certificate, facts } = this.#steps;
    const failure =
      this.startFailure ?? this.tunnels.failure ?? records.failure ?? certificate.failure ?? facts.failure;
    if (failure !== undefined) throw failure;
  }

  withUpdateLock(work: () => Promise<void>): Promise<void> {
    return this.#lock.run("update", work);
  }

  /**
   * Probes the path MTU to live nodes and reports it to the managers. Results are cached for a few minutes
   * unless `again` is set. Never rejects.
   */
  async checkPaths({ again = false } = {}): Promise<void> {
    await this.#steps.paths.attempt(async () => {
      const options = { again, signal: this.#stop.signal };
      const isNew = await this.paths.check(({ node }) => this.gossip?.isAlive(node.id) === true, options);
      if (isNew) await within(this.clock, mtuReportMs, this.update());
    });
  }

  /** Returns the nodes that are not ready or have a warning. A worker only knows about itself. */
  unready(): readonly (NodeStatus & { readonly hostname: string; readonly isDrained?: boolean })[] {
    const { manager } = this.role;
    const { nodes, own } = this.records;
    const all =
      manager === undefined
        ? []
        : nodes.map((node) => ({
            hostname: uniqueNameOf(node),
            ...(node.availability === "drain" && { isDrained: true }),
            ...manager.statusOf(node.id),
          }));
    const reason = notReadyReasonOf(this.#condition(this.follower.streamDownMs));
    if (manager === undefined && own !== undefined && reason !== "")
      return [{ hostname: own.hostname, ...nodeStatus("unready", reason) }];
    return all.filter(({ reason }) => reason !== "");
  }

  /** Sends a shutdown notice to a manager. Call {@link close} afterward. Never rejects. */
  async announceShutdown(reason: ShutdownNotice["Reason"]): Promise<void> {
    const { overlay } = this.#parts;
    const { own } = this.records;
    if (own === undefined || this.#stop.signal.aborted) return;
    const author = { vtep: own.vtep, epoch: overlay.peers.epoch };
    const endpoints = reason === "shutdown" ? [] : [...overlay.published.values()];
    const entries = endpoints.map((one) => ({
      Network: one.network,
      Key: one.id,
      Value: writeEntry(one, author),
    }));
    const warning = "failed to notify a manager of graceful shutdown. This node's tasks may be rescheduled";
    try {
      if (await this.#heartbeats.shutdownNotice(reason, entries)) await this.role.stepDown(reason);
      else this.#host.log.warn({}, warning);
    } catch (error) {
      this.#host.log.warn({ err: error }, warning);
    }
    if (reason === "restart") await this.remotes.preinstallSpares();
  }

  /** Stops the session. Other nodes keep this node's endpoints for a while unless `leaves` is set. */
  async close({ leaves = false } = {}): Promise<void> {
    this.#closed.abort();
    await this.#halt(leaves);
  }

  async #halt(leaves: boolean): Promise<void> {
    this.#stop.abort();
    this.#markReady();
    await this.#lock.run("update", async () => {
      await this.#gossip.close({ leaves });
      await this.role.close();
    });
    this.#reverse.reconcile([]);
    this.managers.reconnect();
  }

  async #onRecords(update: RecordUpdate): Promise<void> {
    this.#hasSnapshot ||= update.isComplete;
    this.addresses.onRecords(update);
    if (!update.needsUpdate) return;
    await this.tunnels.syncGuard(); // new nodes rely on the guard now; update() may block on a manager
    await this.#wireguard.reconcile(); // revoke a removed node's key right away
    void this.update(); // not awaited, so changes coalesce
  }

  /**
   * Stops all work once this node is removed from the cluster or found to be a clone. A clone that kept
   * retrying would take over the node's identity when the original restarts.
   */
  async #onRemoved(error: WeftError): Promise<void> {
    this.#removal.fail(error);
    this.records.isClone = error.code === "NODE_CLONED";
    if (this.records.isClone) this.managers.markCloned(error);
    await this.#halt(false);
    await this.remotes.forgetAll();
    await this.#wireguard.teardown();
  }

  /** Sends node discovery events to network plugins. Never awaited, because plugins can be slow. */
  async #notifyPlugins(): Promise<void> {
    if (this.#isNotifyingPlugins) return;
    this.#isNotifyingPlugins = true;
    const { records, controller } = this.#parts;
    await this.#steps.plugins.attempt(() => controller.drivers.discover(records.hosts));
    this.#isNotifyingPlugins = false;
  }

  #payload(): Omit<Heartbeat, "Run"> {
    // Stay ready during a manager outage, or the manager would reschedule tasks when it recovers.
    const isConnected = this.#heartbeats.job.failure === undefined;
    const { failure } = this.addresses.job;
    const condition = this.#condition(isConnected ? this.follower.streamDownMs : 0);
    return {
      Protocol: protocolVersion,
      KeysRevision: this.#gossip.keysRevision,
      CasRevision: this.certificate.casRevision,
      Released: this.networks.released(),
      NotReadyReason: notReadyReasonOf(condition),
      ...(isDiskFull(condition) && { IsDiskFull: true }),
      ...(isWeftError(failure, "ADDRESS_IN_USE") && { Warning: failure.message.slice(0, maxMessageLength) }),
    };
  }

  #condition(streamDownMs: number): NodeCondition {
    return {
      freeBytes: freeBytes(this.#host.root),
      saveFailure: this.#steps.records.failure,
      infoFailure: this.#steps.facts.failure,
      streamFailure: this.removal ?? this.follower.job.failure,
      streamDownMs,
      heartbeatTimeout: this.records.heartbeatTimeout,
    };
  }
}

function updateJobs(jobs: Jobs) {
  return {
    records: jobs.add("records"),
    role: jobs.add("manager server"),
    certificate: jobs.add("certificate"),
    gossip: jobs.add("gossip"),
    key: jobs.add("WireGuard key"),
    facts: jobs.add("node info"),
    remotes: jobs.add("remote endpoints"),
    paths: jobs.add("paths to other nodes"),
    plugins: jobs.add("plugins"),
  };
}
