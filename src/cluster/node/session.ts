import { type Id, isWeftError, type Job, type Jobs, KeyedLock, type WeftError } from "../../core/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import { freeBytes } from "../../store/index.ts";
import type { NodeJob } from "../feature.ts";
import { HostProbes, probeEveryMs } from "../host-probes.ts";
import { defaultTimes, type NodeStatus, nodeStatus } from "../manager/node-status.ts";
import { type Goodbye, type Heartbeat, longestMessage } from "../protocol.ts";
import { forgetQuestions } from "../questions/questions.ts";
import { WireguardKeeper } from "../wireguard/wireguard-keeper.ts";
import { AddressKeeper } from "./address-keeper.ts";
import { writeEntry } from "./endpoint-entry.ts";
import type { EndpointGossip } from "./endpoint-gossip.ts";
import { FactsKeeper } from "./facts-keeper.ts";
import { GossipKeeper } from "./gossip-keeper.ts";
import { Heartbeats } from "./heartbeats.ts";
import { hindranceOf } from "./hindrance.ts";
import { ManagerRole } from "./manager-role.ts";
import type { ManagerTermInit } from "./manager-term.ts";
import { Managers } from "./managers.ts";
import { NetworkKeeper } from "./network-keeper.ts";
import { NodeCertificate } from "./node-certificate.ts";
import { Paths } from "./paths.ts";
import { RecordFollower, type RecordNews } from "./record-follower.ts";
import { RemoteEndpoints, type RemoteEndpointsInit } from "./remote-endpoints.ts";
import { TunnelKeeper } from "./tunnel-keeper.ts";

/** Interval of the periodic resync, which catches changes that raise no event. */
const checkHostEveryMs = 5000;
/** How often a node checks its manager's liveness in gossip. */
const checkManagerEveryMs = 1000;

export interface SessionInit
  extends Omit<RemoteEndpointsInit, "probes" | "gossip">,
    Pick<ManagerTermInit, "ownStores" | "etcd" | "network" | "random" | "log" | "wireguard"> {
  /** The daemon's data directory. */
  readonly root: string;
  readonly facts: HostFacts;
}

/**
 * Runs while this host is in a cluster, continuously reconciling it with the managers' records. Each concern
 * has its own class and job, so they can fail and recover independently.
 */
export class Session {
  readonly #init: SessionInit;
  /** `#stop` halts all work. `#closed` also clears the "node removed" failure. */
  readonly #stop = new AbortController();
  readonly #closed = new AbortController();
  readonly #lock = new KeyedLock();
  /** The queued update, if it has not started yet. */
  #next: Promise<void> | undefined;
  #isTellingPlugins = false;
  readonly managers: Managers;
  readonly role: ManagerRole;
  readonly tunnels: TunnelKeeper;
  readonly #wireguard: WireguardKeeper;
  readonly networks: NetworkKeeper;
  /** Path MTU discovery for the other nodes. */
  readonly paths: Paths;
  readonly remotes: RemoteEndpoints;
  readonly follower: RecordFollower;
  readonly addresses: AddressKeeper;
  readonly #heartbeats: Heartbeats;
  readonly #certificate: NodeCertificate;
  readonly #facts: FactsKeeper;
  readonly #gossip: GossipKeeper;
  readonly #group: Jobs;
  readonly #jobs: ReturnType<typeof jobsOfUpdate>;
  readonly #featureJobs: readonly (readonly [Job, NodeJob])[];
  readonly #removal: Job;
  /** Resolves once this host has created the cluster networks and knows the other nodes. */
  readonly ready: Promise<void>;
  #markReady = () => {};

  constructor(init: SessionInit) {
    const { records, controller, features } = init;
    const jobs = init.jobs.group(this.#stop.signal, "cluster");
    this.#init = init;
    this.#group = jobs;
    this.#jobs = jobsOfUpdate(jobs);
    this.#removal = init.jobs.group(this.#closed.signal, "cluster").add("manager");
    const gossip = () => this.gossip;
    const managers = new Managers({ ...init, gossip });
    const probes = new HostProbes(init.clock, (to) => init.network.probe(to));
    const parts = { ...init, jobs, gossip, managers, probes };
    this.managers = managers;
    this.role = new ManagerRole({
      ...parts,
      isAlive: (node) => this.#isAlive(node),
      wake: () => void this.update(),
    });
    this.tunnels = new TunnelKeeper(parts);
    this.#wireguard = new WireguardKeeper(parts);
    this.networks = new NetworkKeeper(parts);
    this.paths = new Paths(init);
    this.remotes = new RemoteEndpoints(parts);
    this.follower = new RecordFollower({
      ...parts,
      onRecords: (news) => this.#onRecords(news),
      onRemoved: (error) => void this.#onRemoved(error),
    });
    this.addresses = new AddressKeeper({
      ...parts,
      ipam: init.overlay.ipam,
      isFollowing: () => this.follower.isFollowing,
      tellFacts: () => this.#facts.keepNow(),
    });
    this.#heartbeats = new Heartbeats({ ...parts, stream: this.follower.job, words: () => this.#words() });
    this.#certificate = new NodeCertificate({ ...parts, role: this.role, heartbeats: this.#heartbeats.job });
    this.#facts = new FactsKeeper({
      ...parts,
      paths: this.paths,
      certificate: this.#certificate,
      onCloned: (error) => void this.#onRemoved(error),
    });
    this.#gossip = new GossipKeeper({ ...parts, remotes: this.remotes });
    const node = { records, managers, controller, failureOfNetwork: (id: Id) => this.networks.failureOf(id) };
    this.#featureJobs = features
      .flatMap((feature) => feature.nodeJobs?.(node) ?? [])
      .map((one) => [jobs.add(one.name), one]);
    this.ready = new Promise((resolve) => {
      this.#markReady = resolve;
    });
  }

  /** Undefined until the first records have arrived. */
  get gossip(): EndpointGossip | undefined {
    return this.#gossip.gossip;
  }

  /** The error, if any, that kept WireGuard, the manager server or gossip from starting. */
  get startFailure(): unknown {
    return this.#wireguard.failure ?? this.#jobs.role.failure ?? this.#jobs.gossip.failure;
  }

  /** The manager's error if this node was removed or found to be a clone. */
  get removal(): unknown {
    return this.#removal.failure;
  }

  /** Starts the background jobs, which run until {@link close}. */
  run(): void {
    const { managers } = this;
    const repeat = (name: string, pauseMs: number, work: () => unknown) =>
      void this.#group.add(name).repeat({ pauseMs }, work);
    this.role.begin();
    void this.#tellPlugins(); // after a reboot, containers start before the first update ends
    repeat("host", checkHostEveryMs, () => this.update());
    repeat("choice of a manager", checkManagerEveryMs, () => managers.check());
    repeat(
      "other managers",
      checkHostEveryMs,
      () => this.#init.records.joined.management && managers.followRestore(),
    );
    repeat("old questions", checkHostEveryMs, () => {
      const { manager, leadership } = this.role;
      return manager && leadership !== "no quorum" && forgetQuestions(manager, this.#init.records);
    });
    repeat("silent hosts", probeEveryMs, () => this.remotes.probe());
    this.#wireguard.run();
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
      const { records } = this.#init;
      const jobs = this.#jobs;
      const isKnown = records.own !== undefined; // records may arrive mid-update
      await jobs.records.attempt(() => records.save());
      await this.tunnels.keepGuard();
      await this.#wireguard.keep();
      await this.tunnels.keepPorts();
      await jobs.role.attempt(() => this.role.keep());
      await jobs.certificate.attempt(() => this.#certificate.keep());
      await jobs.gossip.attempt(() => this.#gossip.keep());
      await jobs.facts.attempt(() => this.#facts.keep());
      await this.networks.keepNetworks();
      for (const [job, ofFeature] of this.#featureJobs) await job.attempt(() => ofFeature.run());
      await jobs.remotes.attempt(() => this.remotes.check());
      this.#heartbeats.hurry();
      void this.checkPaths();
      void this.#tellPlugins();
      if (isKnown) this.#markReady();
    });
    return this.#next;
  }

  /** Runs `work` with the {@link update} lock held. */
  betweenUpdates(work: () => Promise<void>): Promise<void> {
    return this.#lock.run("update", work);
  }

  /**
   * Probes the path MTU to live nodes and reports it to the managers. Results are cached for a few minutes
   * unless `again` is set. Never rejects.
   */
  async checkPaths({ again = false } = {}): Promise<void> {
    await this.#jobs.paths.attempt(async () => {
      const { signal } = this.#stop;
      const isNew = await this.paths.check(({ node }) => this.#isAlive(node.id), { again, signal });
      if (isNew) await this.update();
    });
  }

  /** Returns the nodes that are not ready or have a warning. A worker only knows about itself. */
  unready(): readonly (NodeStatus & { readonly hostname: string })[] {
    const { manager } = this.role;
    const { nodes, own } = this.#init.records;
    const all =
      manager === undefined ? [] : nodes.map(({ id, hostname }) => ({ hostname, ...manager.statusOf(id) }));
    const reason = this.#hindrance(this.follower.unfollowedMs);
    if (manager === undefined && own !== undefined && reason !== "")
      return [{ hostname: own.hostname, ...nodeStatus("unready", reason) }];
    return all.filter(({ reason }) => reason !== "");
  }

  /** Sends a shutdown notice to a manager. Call {@link close} afterward. Never rejects. */
  async sayGoodbye(reason: Goodbye["Reason"]): Promise<void> {
    const { records, overlay, log } = this.#init;
    const { own } = records;
    if (own === undefined || this.#stop.signal.aborted) return;
    const author = { vtep: own.vtep, epoch: overlay.peers.epoch };
    const endpoints = reason === "shutdown" ? [] : [...overlay.told.values()];
    const entries = endpoints.map((one) => ({
      Network: one.network,
      Key: one.id,
      Value: writeEntry(one, author),
    }));
    const unheard = "no manager knows that this daemon ends in order: its tasks may move to other nodes";
    try {
      if (await this.#heartbeats.goodbye(reason, entries)) await this.role.handOver(reason);
      else log.warn({}, unheard);
    } catch (error) {
      log.warn({ err: error }, unheard);
    }
    if (reason === "restart") await this.remotes.anticipate();
  }

  /** Stops immediately. Peers keep this node's endpoints for a while unless `leaves` is set. */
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
  }

  async #onRecords(news: RecordNews): Promise<void> {
    this.remotes.checkDoubted();
    this.addresses.onRecords(news);
    if (!news.needsUpdate) return;
    await this.tunnels.keepGuard(); // new nodes rely on the guard now; update() may block on a manager
    await this.#wireguard.keep(); // revoke a removed node's key right away
    void this.update(); // not awaited, so changes coalesce
  }

  /**
   * Stops all work, since removal is permanent. A clone must stop too, or it would take over when the
   * original restarts.
   */
  async #onRemoved(error: WeftError): Promise<void> {
    this.#removal.fail(error);
    this.#init.records.isClone = error.code === "NODE_CLONED";
    if (this.#init.records.isClone) this.managers.silenceClone(error);
    await this.#halt(false);
    await this.remotes.forgetAll();
    await this.#wireguard.giveUp();
  }

  /** Sends node discovery events to network plugins. Never awaited, because plugins can be slow. */
  async #tellPlugins(): Promise<void> {
    if (this.#isTellingPlugins) return;
    this.#isTellingPlugins = true;
    const { records, controller } = this.#init;
    await this.#jobs.plugins.attempt(() => controller.drivers.discover(records.hosts));
    this.#isTellingPlugins = false;
  }

  #isAlive(node: Id): boolean {
    return this.gossip?.isAlive(node) ?? false;
  }

  /** Builds the next heartbeat's payload. */
  #words(): Omit<Heartbeat, "Run"> {
    // Don't blame this node for a manager outage, or the recovered manager would move its new tasks.
    const isHeard = this.#heartbeats.job.failure === undefined;
    const { failure } = this.addresses.job;
    return {
      KeysRevision: this.#gossip.keysRevision,
      CasRevision: this.#facts.casRevision,
      Released: this.networks.released(),
      Hindrance: this.#hindrance(isHeard ? this.follower.unfollowedMs : 0),
      ...(isWeftError(failure, "ADDRESS_IN_USE") && { Warning: failure.message.slice(0, longestMessage) }),
    };
  }

  #hindrance(unfollowedMs: number): string {
    const { root, records } = this.#init;
    return hindranceOf({
      freeBytes: freeBytes(root),
      saveFailure: this.#jobs.records.failure,
      factsFailure: this.#jobs.facts.failure,
      streamFailure: this.removal ?? this.follower.job.failure,
      unfollowedMs,
      heartbeatTimeout: (records.fabric?.times ?? defaultTimes).heartbeatTimeout,
    });
  }
}

function jobsOfUpdate(jobs: Jobs) {
  return {
    records: jobs.add("records"),
    role: jobs.add("manager's server"),
    certificate: jobs.add("certificate"),
    gossip: jobs.add("gossip"),
    facts: jobs.add("facts about this node"),
    remotes: jobs.add("endpoints of other nodes"),
    paths: jobs.add("paths to the other nodes"),
    plugins: jobs.add("plugins"),
  };
}
