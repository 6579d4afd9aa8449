import { hkdfSync } from "node:crypto";
import { setMaxListeners } from "node:events";
import {
  deepEqual,
  type Id,
  type IpAddress,
  isId,
  isWeftError,
  KeyedLock,
  type Random,
} from "../../core/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import { freeBytes } from "../../store/index.ts";
import { HostProbes, probeEveryMs } from "../host-probes.ts";
import { defaultTimes, type NodeStatus } from "../manager/node-status.ts";
import { mtuBetween } from "../manager/records.ts";
import { dropsNext } from "../manager/rings.ts";
import type { Goodbye, Heartbeat, NodeFacts } from "../protocol.ts";
import { writeEntry } from "./endpoint-entry.ts";
import { EndpointGossip } from "./endpoint-gossip.ts";
import { Heartbeats } from "./heartbeats.ts";
import { hindranceOf } from "./hindrance.ts";
import { ManagerRole, type ManagerRoleInit } from "./manager-role.ts";
import { Managers } from "./managers.ts";
import { NodeCertificate } from "./node-certificate.ts";
import { nodeFacts, withChoice } from "./node-facts.ts";
import type { NodeNetwork } from "./node-network.ts";
import { OverlayKeeper } from "./overlay-keeper.ts";
import { Paths } from "./paths.ts";
import { type NodeLog, Problems } from "./problems.ts";
import { RemoteEndpoints, type RemoteEndpointsInit } from "./remote-endpoints.ts";
import { TunnelKeeper } from "./tunnel-keeper.ts";

/** How often a node checks what no event tells it, in ms. */
const checkIntervalMs = 5000;
/** How long what was found about the host counts, in ms. */
const factsLifetimeMs = 1000;
/** How long a node waits before it connects to a manager again, in ms. */
const reconnectMs = 1000;
/** How often a node looks for a new MTU between the nodes, in ms. */
const mtuCheckMs = 250;
/** After a change of the MTU, a node makes no other for so many times as long as the change took. */
const restPerMtuChange = 20;
/** How many nodes that do not answer are asked to gossip at a time. */
const maxContacts = 3;

/** The input of {@link Session}. */
export interface SessionInit
  extends Omit<RemoteEndpointsInit, "probes" | "gossip" | "problems">,
    Pick<ManagerRoleInit, "localStore" | "etcd"> {
  /** The folder of the daemon's data. */
  readonly root: string;
  readonly facts: HostFacts;
  readonly random: Random;
  readonly log: NodeLog;
  readonly network: NodeNetwork;
}

/**
 * The time in which this host takes part in a cluster. It follows the managers' records and makes the host match them,
 * again and again. What fails is logged once and tried again, so each part can be away for any time.
 */
export class Session {
  readonly #init: SessionInit;
  readonly #stop = new AbortController();
  readonly #lock = new KeyedLock();
  /** The update that has not begun yet. */
  #next: Promise<void> | undefined;
  readonly problems: Problems;
  readonly managers: Managers;
  readonly role: ManagerRole;
  readonly tunnels: TunnelKeeper;
  readonly #overlays: OverlayKeeper;
  /** The ways to the other nodes. */
  readonly paths: Paths;
  readonly remotes: RemoteEndpoints;
  readonly #certificate: NodeCertificate;
  readonly #heartbeats: Heartbeats;
  /** Resolves when this host has the cluster's networks, and the session knows the other nodes. */
  readonly ready: Promise<void>;
  #markReady = () => {};
  #gossip: EndpointGossip | undefined;
  /** The last revision of the cluster's keys that this node follows. */
  #keysRevision = 0;
  /** The last revision of the CAs for which this node has a certificate, and has seen to it that its record is true. */
  #casRevision = 0;
  /** What the host's encryption was last made from. */
  #encryption = "";
  #isTellingPlugins = false;
  /** Since when this node gets no records, in ms of the monotonic clock. Undefined while it does. */
  #unfollowedSince: number | undefined;
  #facts: { readonly time: number; readonly found: NodeFacts } | undefined;
  /** Whether the MTU between the nodes has changed since the last repair. If it has changed back, a new endpoint may still have met it. */
  #hasMtuChanged = false;
  /** How many nodes that did not answer this session has asked to gossip. */
  #contacts = 0;

  constructor(init: SessionInit) {
    this.#init = init;
    setMaxListeners(0, this.#stop.signal); // many checks of paths listen at once
    this.problems = new Problems(init, this.#stop.signal);
    this.managers = new Managers({ ...init, gossip: () => this.#gossip });
    const probes = new HostProbes(init.clock, (to) => init.network.probe(to));
    const parts = { ...init, probes, problems: this.problems, managers: this.managers };
    this.role = new ManagerRole({
      ...parts,
      isAlive: (node) => this.#isAlive(node),
      wake: () => void this.update(),
    });
    this.tunnels = new TunnelKeeper(parts);
    this.#overlays = new OverlayKeeper(parts);
    this.paths = new Paths(init);
    this.remotes = new RemoteEndpoints({ ...parts, gossip: () => this.#gossip });
    this.#certificate = new NodeCertificate({ ...parts, role: this.role });
    this.#heartbeats = new Heartbeats({ ...parts, words: () => this.#words() });
    this.ready = new Promise((resolve) => {
      this.#markReady = resolve;
    });
  }

  /** Undefined until the first records have arrived. */
  get gossip(): EndpointGossip | undefined {
    return this.#gossip;
  }

  /** Takes part in the cluster until {@link close}. */
  run(): void {
    const { problems, managers, role } = this;
    const { signal } = this.#stop;
    role.begin();
    void problems.repeat("host", checkIntervalMs, signal, () => this.update());
    void problems.repeat("choice of a manager", reconnectMs, signal, () => managers.check());
    void problems.repeat(
      "other managers",
      checkIntervalMs,
      signal,
      async () => this.#init.records.joined.listen && managers.followRestore(),
    );
    void problems.repeat("silent hosts", probeEveryMs, signal, async () => this.remotes.probe());
    void problems.repeat("MTU of the networks", mtuCheckMs, signal, () => this.#followMtu());
    void this.#followRecords();
    void this.#heartbeats.run(signal);
  }

  /** Makes the host match the records. Calls during one update share the next one. Never rejects. */
  update(): Promise<void> {
    this.#next ??= this.#lock.run("update", async () => {
      await Promise.resolve(); // until #next is set
      this.#next = undefined;
      const isKnown = this.#init.records.own !== undefined; // the records may arrive meanwhile
      await this.problems.attempt("records", () => this.#init.records.save());
      await this.tunnels.keepGuard();
      await this.tunnels.keepPorts();
      await this.problems.attempt("manager's server", () => this.role.keep());
      await this.problems.attempt("certificate", () => this.#certificate.keep());
      await this.problems.attempt("gossip", () => this.#keepGossip());
      await this.problems.attempt("facts about this node", () => this.#tellFacts());
      await this.#overlays.keepNetworks();
      await this.problems.attempt("services", () => this.#overlays.keepServices());
      await this.problems.attempt("endpoints of other nodes", async () => this.remotes.check());
      this.#heartbeats.hurry();
      void this.checkPaths();
      void this.#tellPlugins();
      if (isKnown) this.#markReady();
    });
    return this.#next;
  }

  /**
   * Finds how large the packets to the other nodes may be, and tells the managers. Asks only those that answer, and again only
   * after some minutes, or at once with `again`. Never rejects.
   */
  checkPaths({ again = false } = {}): Promise<void> {
    return this.problems.attempt("paths to the other nodes", async () => {
      const { signal } = this.#stop;
      const isNew = await this.paths.check(({ node }) => this.#isAlive(node.id), { again, signal });
      if (isNew) await this.update();
    });
  }

  /** Returns the nodes that take no tasks, and why. A worker knows only of itself. */
  unready(): readonly (NodeStatus & { readonly hostname: string })[] {
    const { manager } = this.role;
    const { nodes, own } = this.#init.records;
    const all =
      manager === undefined ? [] : nodes.map(({ id, hostname }) => ({ hostname, ...manager.statusOf(id) }));
    const { Hindrance: reason } = this.#words();
    if (manager === undefined && own !== undefined && reason !== "")
      return [{ hostname: own.hostname, state: "unready", reason }];
    return all.filter(({ state }) => state !== "ready");
  }

  /** Tells a manager that this node's daemon ends, and why. Afterwards call {@link close}. Never rejects. */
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

  /** Stops at once. The other nodes keep this node's endpoints for a while. With `leaves`, they forget them. */
  async close({ leaves = false } = {}): Promise<void> {
    this.#stop.abort();
    this.#markReady();
    await this.#lock.run("update", async () => {
      await (leaves ? this.#gossip?.leave() : this.#gossip?.close());
      await this.role.close();
      this.#gossip = undefined;
    });
  }

  /** Tells network plugins of the cluster's hosts. Nothing waits for this, because a plugin can take long to answer. */
  async #tellPlugins(): Promise<void> {
    if (this.#isTellingPlugins) return;
    this.#isTellingPlugins = true;
    const { records, controller } = this.#init;
    const own = records.own?.id;
    const hosts = records.nodes.map(({ id, vtep }) => ({ address: vtep, isSelf: id === own }));
    await this.problems.attempt("plugins", () => controller.discover(hosts));
    this.#isTellingPlugins = false;
  }

  #isAlive(node: Id): boolean {
    return this.#gossip?.isAlive(node) ?? false;
  }

  async #followRecords(): Promise<void> {
    const { records, clock, log, controller } = this.#init;
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        this.#unfollowedSince ??= clock.monotonic();
        for await (const changes of this.managers.records(signal)) {
          this.#unfollowedSince = undefined;
          const former = records.own?.vtep;
          const formerMtu = mtuBetween(records.nodes);
          const isMoreThanAddresses = await records.take(changes);
          if (former !== undefined && formerMtu !== mtuBetween(records.nodes)) this.#hasMtuChanged = true;
          this.remotes.checkDoubted();
          if (!isMoreThanAddresses) continue;
          await this.tunnels.keepGuard(); // a new node trusts this one at once, and an update may wait for a manager
          if (this.problems.delete("manager")) log.info({}, "this node follows a manager again");
          if (former !== undefined && former !== records.own?.vtep) await controller.repair(); // the tunnels have a new address
          void this.update(); // further changes may arrive before it begins
        }
        if (this.managers.hasTurned) continue;
      } catch (error) {
        this.problems.report("manager", error);
        if (isWeftError(error, "NODE_REMOVED")) return this.close().then(() => this.remotes.forgetAll()); // it never returns
      }
      await clock.sleep(reconnectMs, signal).catch(() => {}); // the session ends
    }
  }

  /** Gives the networks a new MTU. Any node can cause this, and it touches all sandboxes, so it gets only a share of the time. */
  async #followMtu(): Promise<void> {
    const { clock, controller } = this.#init;
    if (!this.#hasMtuChanged) return;
    this.#hasMtuChanged = false;
    const began = clock.monotonic();
    try {
      await controller.repair();
    } catch (error) {
      this.#hasMtuChanged = true;
      throw error;
    } finally {
      await clock.sleep((clock.monotonic() - began) * restPerMtuChange, this.#stop.signal);
    }
  }

  /** Returns what this node's next heartbeat says. */
  #words(): Omit<Heartbeat, "Run"> {
    const { root, clock, records } = this.#init;
    const now = clock.monotonic();
    return {
      KeysRevision: this.#keysRevision,
      CasRevision: this.#casRevision,
      Released: this.#overlays.released(),
      Hindrance: hindranceOf({
        freeBytes: freeBytes(root),
        problems: this.problems,
        unfollowedMs: now - (this.#unfollowedSince ?? now),
        patienceMs: (records.fabric?.times ?? defaultTimes).heartbeatTimeout,
      }),
    };
  }

  /**
   * Tells the managers when this host has another address or other subnets than before. It also tells them before the old CA goes,
   * because a thief may have changed the record a moment ago.
   */
  async #tellFacts(): Promise<void> {
    const { records } = this.#init;
    const { own, fabric } = records;
    if (own === undefined || fabric === undefined) return;
    const { casRevision } = this.#certificate;
    const hasToRestate = casRevision !== this.#casRevision && dropsNext(fabric.cas);
    const found = await this.#factsNow();
    const now = { ...found, Hostname: own.hostname, Mtu: this.paths.mtu(found.Mtu, own.mtu) };
    const known = {
      Hostname: own.hostname,
      Version: own.version,
      Address: own.address,
      DataAddress: own.vtep,
      Subnets: own.subnets,
      Mtu: own.mtu,
      HasEtcd: own.hasEtcd,
    };
    if (hasToRestate || !deepEqual(now, known)) await this.managers.ask((manager) => manager.update(now));
    this.#casRevision = casRevision;
    // No answer arrives at the former address.
    if (now.Address !== own.address) this.managers.reconnect();
    const chosen = withChoice(records.joined.chosen ?? [], now);
    if (!deepEqual(chosen, records.joined.chosen)) await records.putMember({ ...records.joined, chosen });
  }

  /** Returns facts about this host that are at most a second old. Many records may change in a second. */
  async #factsNow(): Promise<NodeFacts> {
    const time = this.#init.clock.monotonic();
    if (this.#facts === undefined || time - this.#facts.time > factsLifetimeMs)
      this.#facts = { time, found: await nodeFacts(this.#init, this.#init.records.joined) };
    return this.#facts.found;
  }

  async #keepGossip(): Promise<void> {
    const { records, random, log, overlay, network, clock } = this.#init;
    const { fabric, nodes } = records;
    const own = records.own;
    if (fabric === undefined || own === undefined) return;
    const keys = fabric.keys.members.map(gossipKeyOf);
    if (this.#gossip !== undefined && !this.#gossip.isAt(own)) {
      await this.#gossip.close();
      this.#gossip = undefined;
    }
    const isNew = this.#gossip === undefined;
    if (this.#gossip === undefined) {
      const transport = await network.openTransport({ address: own.address, port: fabric.gossipPort });
      const gossip = new EndpointGossip({
        node: own.id,
        vtep: own.vtep,
        epoch: () => this.#init.overlay.peers.epoch,
        transport,
        environment: { timers: network.timers, random, log: gossipLog(log), wallClock: () => clock.now() },
        keys,
        isNode: (name) => isId(name) && records.node(name) !== undefined,
        nodeAt: (source) => records.nodes.find(({ address }) => address === source)?.id,
        onChange: (...change) => this.remotes.hear(...change),
        onInvalid: (node, why) => this.#init.dropped.add(node, why),
      });
      gossip.start();
      for (const one of overlay.told.values()) gossip.tell(one);
      this.#gossip = gossip;
    } else this.#gossip.useKeys(keys);
    await this.#keepEncryption(fabric.keys.revision, own.vtep);
    const { gossip } = this;
    const silent = nodes.filter(({ id }) => gossip?.isAlive(id) === false);
    if (silent.length === 0) return;
    this.#contacts += maxContacts;
    const first = this.#contacts % silent.length;
    const asked = [...silent.slice(first), ...silent.slice(0, first)].slice(0, maxContacts);
    // Nodes that are away do not answer. The next check asks others.
    const joined = gossip
      ?.join(asked.map(({ address }) => ({ address, port: fabric.gossipPort })))
      .catch(() => {});
    if (isNew) await joined;
  }

  /** Makes the host encrypt and decrypt with the keys that the cluster has now, and with the epochs of all hosts. */
  async #keepEncryption(keysRevision: number, vtep: IpAddress): Promise<void> {
    const { controller, overlay } = this.#init;
    const { peers, told } = overlay;
    this.remotes.keepPeers();
    for (const one of told.values()) this.#gossip?.tell(one); // for a new epoch, or if another node has overwritten the entry
    const encryption = [peers.revision, keysRevision, vtep].join(" ");
    if (encryption !== this.#encryption) await controller.planHost("encryption");
    this.#encryption = encryption;
    this.#keysRevision = keysRevision;
  }
}

/** Derives the key of the gossip from a secret of the cluster. */
function gossipKeyOf(secret: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", Buffer.from(secret, "base64"), "", "weft gossip", 32));
}

function gossipLog(log: NodeLog) {
  return {
    warn: (message: string, details: Readonly<Record<string, unknown>>) => log.warn(details, message),
    info: (message: string, details: Readonly<Record<string, unknown>>) => log.debug(details, message),
  };
}
