import { hkdfSync } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { NetworkOptions } from "../../cnm/index.ts";
import {
  deepEqual,
  type Id,
  type IpAddress,
  isId,
  isWeftError,
  KeyedLock,
  messageOf,
  type Random,
} from "../../core/index.ts";
import { checkOverlayMtu, overlayOption } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import {
  createSigningRequest,
  isSignedBy,
  type NodeCredentials,
  renewalTime,
  serverTls,
} from "../identity/index.ts";
import type { Manager } from "../manager/manager.ts";
import { mtuBetween, type NodeRecord, type OverlayRecord } from "../manager/records.ts";
import { type ClosedPort, longestMessage, mostReports, type NodeFacts } from "../protocol.ts";
import { EndpointGossip } from "./endpoint-gossip.ts";
import type { ManagerAddress } from "./manager-client.ts";
import { nodeFacts } from "./node-facts.ts";
import type { ManagerConnection, NodeNetwork } from "./node-network.ts";
import type { MemberRecord } from "./node-records.ts";
import { Paths } from "./paths.ts";
import { RemoteEndpoints, type RemoteEndpointsInit } from "./remote-endpoints.ts";
import { clusterIpam, networkOption } from "./reserve.ts";

/** How often a node checks what no event tells it, in ms. */
const checkIntervalMs = 5000;
/** How long what was found about the host counts, in ms. */
const factsLifetimeMs = 1000;
/** How long a node waits before it connects to a manager again, in ms. */
const reconnectMs = 1000;
/** How many nodes that do not answer are asked to gossip at a time. */
const maxContacts = 3;

/** The part of a pino logger that a node uses. */
export type NodeLog = Readonly<
  Record<
    "debug" | "info" | "warn" | "error",
    (fields: Readonly<Record<string, unknown>>, message: string) => void
  >
>;

/** The input of {@link Session}. */
export interface SessionInit extends RemoteEndpointsInit {
  readonly facts: HostFacts;
  readonly random: Random;
  readonly log: NodeLog;
  readonly network: NodeNetwork;
  /** Set on a manager. */
  readonly manager: Manager | undefined;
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
  readonly #problems = new Map<string, unknown>();
  /** Ends the connection by which the records arrive. */
  #reconnect = new AbortController();
  /** The ways to the other nodes. */
  readonly paths: Paths;
  readonly #remotes: RemoteEndpoints;
  /** Resolves when this host has the cluster's networks, and the session knows the other nodes. */
  readonly ready: Promise<void>;
  #markReady = () => {};
  #client: ManagerConnection;
  #server: Awaited<ReturnType<NodeNetwork["serve"]>> | undefined;
  #gossip: EndpointGossip | undefined;
  /** How often this session has connected again since a manager answered. */
  #attempts = 0;
  /** The last revision of the cluster's keys that this node follows. */
  #keysRevision = 0;
  /** The epoch that this host has told the others, and what the host's encryption was last made from. */
  #epoch: string;
  #encryption = "";
  #casRevision = 0;
  #isTellingPlugins = false;
  /** When this node needs a new certificate, in ms since 1970. */
  #renewal = 0;
  /** What this node has told the managers and does not find in its record. Undefined if they may have forgotten it. */
  #told: Pick<NodeFacts, "KeysRevision" | "CasRevision"> | undefined;
  #closedPorts: readonly ClosedPort[] | undefined;
  #facts: { readonly time: number; readonly found: NodeFacts } | undefined;
  /** How many nodes that did not answer this session has asked to gossip. */
  #contacts = 0;
  /** How often the managers have called back the spare addresses of each network, as far as this node has followed. */
  readonly #recalls = new Map<Id, number>();

  constructor(init: SessionInit) {
    this.#init = init;
    setMaxListeners(0, this.#stop.signal); // many checks of paths listen at once
    this.#client = this.#newClient();
    this.#epoch = init.overlay.peers.epoch;
    this.paths = new Paths(init);
    this.#remotes = new RemoteEndpoints(init);
    this.ready = new Promise((resolve) => {
      this.#markReady = resolve;
    });
  }

  get client(): ManagerConnection {
    return this.#client;
  }

  /** Undefined until the first records have arrived. */
  get gossip(): EndpointGossip | undefined {
    return this.#gossip;
  }

  /** Undefined on a worker. */
  get manager(): Manager | undefined {
    return this.#init.manager;
  }

  /** Takes part in the cluster until {@link close}. */
  run(): void {
    void this.#followRecords();
    void this.#checkRegularly();
    void this.#orchestrate();
  }

  /** What failed last, with the errors. A network that this host could not create or delete has its id as key. */
  get problems(): ReadonlyMap<string, unknown> {
    return this.#problems;
  }

  /** Makes the host match the records. Calls during one update share the next one. Never rejects. */
  update(): Promise<void> {
    this.#next ??= this.#lock.run("update", async () => {
      await Promise.resolve(); // until #next is set
      this.#next = undefined;
      const isKnown = this.#init.records.own !== undefined; // the records may arrive meanwhile
      await this.#attempt("manager's server", () => this.#serve());
      await this.#attempt("certificate", () => this.#renewCertificate());
      await this.#attempt("gossip", () => this.#keepGossip());
      await this.#attempt("facts about this node", () => this.#tellFacts());
      await this.#attempt("keys", async () => this.#init.manager?.turnKeys((id) => this.#isAlive(id)));
      await this.#attempt("CA", async () => this.#init.manager?.turnCa());
      await this.#keepNetworks();
      await this.#attempt("services", () => this.#keepServices());
      if (this.#gossip !== undefined) this.#remotes.check(this.#gossip);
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
    return this.#attempt("paths to the other nodes", async () => {
      const { signal } = this.#stop;
      const isNew = await this.paths.check(({ node }) => this.#isAlive(node.id), { again, signal });
      if (isNew) await this.update();
    });
  }

  /** Stops at once. The other nodes hide this node's endpoints until it is back. With `leaves`, they forget them. */
  async close({ leaves = false } = {}): Promise<void> {
    this.#stop.abort();
    this.#markReady();
    await this.#lock.run("update", async () => {
      await (leaves ? this.#gossip?.leave() : this.#gossip?.close());
      await this.#server?.close(0);
      this.#gossip = undefined;
      this.#server = undefined;
    });
  }

  /** Tells network plugins of the cluster's hosts. Nothing waits for this, because a plugin can take long to answer. */
  async #tellPlugins(): Promise<void> {
    if (this.#isTellingPlugins) return;
    this.#isTellingPlugins = true;
    const { records, controller } = this.#init;
    const own = records.own?.id;
    const hosts = records.nodes.map(({ id, vtep }) => ({ address: vtep, isSelf: id === own }));
    await this.#attempt("plugins", () => controller.discover(hosts));
    this.#isTellingPlugins = false;
  }

  #isAlive(node: Id): boolean {
    return this.#gossip?.isAlive(node) ?? false;
  }

  get #member(): MemberRecord {
    const { member } = this.#init.records;
    if (member === undefined) throw new Error("a session without a membership"); // leave() closes the session first
    return member;
  }

  #newClient(): ManagerConnection {
    const { records, network } = this.#init;
    const managers = this.#managers();
    const manager = managers[this.#attempts % managers.length] ?? this.#member.manager;
    return network.connect({ ...this.#member, manager }, (id) => records.isRemoved(id));
  }

  async #followRecords(): Promise<void> {
    const { records, clock, log, controller } = this.#init;
    const { signal } = this.#stop;
    const tunnels = () => records.own && `${records.own.vtep} ${mtuBetween(records.nodes)}`;
    while (!signal.aborted) {
      this.#reconnect = new AbortController();
      try {
        const either = AbortSignal.any([signal, this.#reconnect.signal]);
        for await (const changes of this.#client.records(either)) {
          this.#attempts = 0;
          if (changes.Complete) this.#told = undefined; // the manager may have lost its last records
          const former = tunnels();
          await records.take(changes);
          if (this.#problems.delete("manager")) log.info({}, "this node follows a manager again");
          if (former !== undefined && former !== tunnels()) await controller.repair(); // they have a new address or MTU
          void this.update(); // further changes may arrive before it begins
        }
      } catch (error) {
        if (!this.#reconnect.signal.aborted) this.#report("manager", error);
        if (isWeftError(error, "NODE_REMOVED")) return this.close(); // a removed node never returns
      }
      await clock.sleep(reconnectMs, signal).catch(() => {}); // the session ends
      if (signal.aborted) return;
      this.#client = this.#newClient();
      this.#attempts++;
    }
  }

  /** Returns where a manager may answer. One may have moved since this node joined, and gossip knows it first. */
  #managers(): readonly ManagerAddress[] {
    const { manager, listen } = this.#member;
    if (listen !== undefined) return [manager]; // it is this host
    const nodes = this.#init.records.nodes.filter(({ role }) => role === "manager");
    const now = nodes.map(({ id, address }) => this.#gossip?.addressOf(id) ?? address);
    return [...now.map((host) => ({ host, port: manager.port })), manager];
  }

  async #checkRegularly(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      await this.update();
      await this.#init.clock.sleep(checkIntervalMs, signal).catch(() => {}); // the session ends
    }
  }

  async #orchestrate(): Promise<void> {
    const { manager, clock } = this.#init;
    const { signal } = this.#stop;
    while (manager !== undefined && !signal.aborted) {
      await this.#attempt("tasks", () => manager.services.run((node) => this.#isAlive(node), signal));
      await clock.sleep(checkIntervalMs, signal).catch(() => {}); // the session ends
      this.#problems.delete("tasks");
    }
  }

  async #attempt(what: string, work: () => Promise<void>): Promise<void> {
    if (this.#stop.signal.aborted) return;
    try {
      await work();
      this.#problems.delete(what);
    } catch (error) {
      this.#report(what, error);
    }
  }

  /** Remembers a failure, and logs it unless it is the same as the last time. */
  #report(what: string, error: unknown): void {
    if (this.#stop.signal.aborted) return;
    const former = this.#problems.get(what);
    if (former === undefined || messageOf(former) !== messageOf(error))
      this.#init.log.warn({ what, err: error }, "failed: trying again");
    this.#problems.set(what, error);
  }

  async #serve(): Promise<void> {
    const { manager, log, network } = this.#init;
    const { listen, credentials } = this.#member;
    if (manager === undefined || listen === undefined || this.#server !== undefined) return;
    this.#server = await network.serve({ manager, credentials, ...listen, log });
  }

  /** Trusts the CAs that the cluster has now, and gets a new certificate if the own one is old or of a former CA. */
  async #renewCertificate(): Promise<void> {
    const { clock, records } = this.#init;
    const cas = records.fabric?.cas;
    if ((cas?.revision ?? 0) === this.#casRevision && clock.now() < this.#renewal) return;
    const member = this.#member;
    const ca = cas?.members.join("\n") ?? member.credentials.ca;
    const { certificate } = member.credentials;
    const isCurrent =
      clock.now() < renewalTime(certificate) &&
      (cas === undefined || isSignedBy(certificate, cas.members[0]));
    if (!isCurrent || ca !== member.credentials.ca) {
      const credentials = isCurrent ? member.credentials : await this.#newCertificate();
      await records.putMember({ ...member, credentials: { ...credentials, ca } });
      this.#client = this.#newClient();
      this.#server?.setTls(serverTls(this.#member.credentials));
    }
    this.#casRevision = cas?.revision ?? 0;
    this.#renewal = renewalTime(this.#member.credentials.certificate);
  }

  async #newCertificate(): Promise<Omit<NodeCredentials, "ca">> {
    const { manager } = this.#init;
    const { key, request } = await createSigningRequest();
    // A manager signs its own. If it has expired, because the host was off for long, no connection works any more.
    const { Certificate } = await (manager === undefined
      ? this.#client.renew(request)
      : manager.renew({ id: this.#member.node, role: "manager" }, request));
    return { certificate: Certificate, key };
  }

  /** Tells the managers when this host has another address or other subnets than before. */
  async #tellFacts(): Promise<void> {
    const { own } = this.#init.records;
    if (own === undefined) return;
    const found = await this.#factsNow(own);
    const followed = { KeysRevision: this.#keysRevision, CasRevision: this.#casRevision };
    const now = { ...found, Mtu: this.paths.mtu(found.Mtu, own.mtu), ...followed };
    const known = {
      Hostname: own.hostname,
      Version: own.version,
      Address: own.address,
      DataAddress: own.vtep,
      Subnets: own.subnets,
      Mtu: own.mtu,
      ...this.#told,
    };
    if (deepEqual(now, known)) return;
    await this.#client.update(now);
    this.#told = followed;
    // No answer arrives at the former address.
    if (now.Address !== own.address) this.#reconnect.abort();
  }

  /** Returns facts about this host that are at most a second old. Many records may change in a second. */
  async #factsNow(own: NodeRecord): Promise<NodeFacts> {
    const time = this.#init.clock.monotonic();
    if (this.#facts === undefined || time - this.#facts.time > factsLifetimeMs)
      this.#facts = { time, found: await nodeFacts(this.#init.facts, this.#member, own) };
    return this.#facts.found;
  }

  async #keepGossip(): Promise<void> {
    const { records, random, log, overlay, network } = this.#init;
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
        environment: { timers: network.timers, random, log: gossipLog(log) },
        keys,
        onNews: (news) => this.#remotes.hear(news),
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
    this.#remotes.keepPeers();
    if (this.#epoch !== peers.epoch) for (const one of told.values()) this.#gossip?.tell(one);
    this.#epoch = peers.epoch;
    const encryption = [peers.revision, keysRevision, vtep].join(" ");
    if (encryption !== this.#encryption) await controller.planHost();
    this.#encryption = encryption;
    this.#keysRevision = keysRevision;
  }

  /** Gives the host the cluster's services, and tells the managers which of their ports stay closed here. */
  async #keepServices(): Promise<void> {
    const { records, controller } = this.#init;
    const problems = await controller.setServices(records.services);
    const ClosedPorts = problems.slice(0, mostReports).map(({ service, error }) => ({
      Service: service.id,
      Message: messageOf(this.#problems.get(service.network) ?? error).slice(0, longestMessage),
    }));
    if (records.services.length === 0 || deepEqual(ClosedPorts, this.#closedPorts)) return;
    await this.#client.reportTasks({ Tasks: [], ClosedPorts });
    this.#closedPorts = ClosedPorts;
  }

  /** Creates the networks of the cluster on this host, and deletes those that were removed. */
  async #keepNetworks(): Promise<void> {
    const { records, controller } = this.#init;
    const own = records.own;
    if (records.fabric === undefined || own === undefined) return;
    const wanted = new Map(records.overlays.map((overlay) => [overlay.id, overlay]));
    const known = new Set<string>([...wanted.keys(), ...controller.networks().map(({ id }) => id)]);
    for (const what of this.#problems.keys()) if (isId(what) && !known.has(what)) this.#problems.delete(what);
    for (const network of controller.networks()) {
      if (network.driver !== "overlay" || wanted.delete(network.id)) continue;
      await this.#attempt(network.id, () => network.delete());
    }
    for (const { id, recalls } of records.overlays) {
      // After a restart, the node keeps what it has: whoever still lacks addresses calls them back again.
      const isNew = recalls !== (this.#recalls.get(id) ?? recalls);
      this.#recalls.set(id, recalls);
      if (isNew) await this.#attempt("spare addresses", () => this.#init.overlay.reserve.recall(id));
    }
    const mtu = mtuBetween(records.nodes);
    for (const overlay of records.overlays)
      await this.#attempt(overlay.id, async () => {
        const options = networkOptions(overlay);
        if (wanted.has(overlay.id)) await controller.createNetwork("overlay", overlay.name, options);
        checkOverlayMtu(options, { vtep: own.vtep, mtu });
      });
  }
}

/** Derives the key of the gossip from a secret of the cluster. */
function gossipKeyOf(secret: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", Buffer.from(secret, "base64"), "", "weft gossip", 32));
}

function networkOptions({ id, vni, internal, subnets, options, labels }: OverlayRecord) {
  return {
    id,
    internal,
    labels,
    attachable: true,
    ipv4: subnets.some(({ family }) => family === 4),
    ipv6: subnets.some(({ family }) => family === 6),
    options: { ...options, [overlayOption.vni]: String(vni) },
    ipam: {
      driver: clusterIpam,
      options: { [networkOption]: id },
      subnets: subnets.map(({ subnet }) => ({ subnet })),
    },
  } satisfies NetworkOptions;
}

function gossipLog(log: NodeLog) {
  return {
    warn: (message: string, details: Readonly<Record<string, unknown>>) => log.warn(details, message),
    info: (message: string, details: Readonly<Record<string, unknown>>) => log.debug(details, message),
  };
}
