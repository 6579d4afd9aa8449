import { hkdfSync } from "node:crypto";
import { setMaxListeners } from "node:events";
import { deepEqual, type Id, type IpAddress, isWeftError, KeyedLock, type Random } from "../../core/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import {
  createSigningRequest,
  isSignedBy,
  type NodeCredentials,
  renewalTime,
  roleIn,
} from "../identity/index.ts";
import { mtuBetween, type NodeRecord } from "../manager/records.ts";
import type { NodeFacts } from "../protocol.ts";
import { EndpointGossip } from "./endpoint-gossip.ts";
import { ManagerRole, type ManagerRoleInit } from "./manager-role.ts";
import { Managers } from "./managers.ts";
import { nodeFacts } from "./node-facts.ts";
import type { NodeNetwork } from "./node-network.ts";
import { OverlayKeeper } from "./overlay-keeper.ts";
import { Paths } from "./paths.ts";
import { type NodeLog, Problems } from "./problems.ts";
import { RemoteEndpoints, type RemoteEndpointsInit } from "./remote-endpoints.ts";

/** How often a node checks what no event tells it, in ms. */
const checkIntervalMs = 5000;
/** How long what was found about the host counts, in ms. */
const factsLifetimeMs = 1000;
/** How long a node waits before it connects to a manager again, in ms. */
const reconnectMs = 1000;
/** How many nodes that do not answer are asked to gossip at a time. */
const maxContacts = 3;

/** The input of {@link Session}. */
export interface SessionInit extends RemoteEndpointsInit, Pick<ManagerRoleInit, "localStore" | "etcd"> {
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
  readonly #overlays: OverlayKeeper;
  /** The ways to the other nodes. */
  readonly paths: Paths;
  readonly #remotes: RemoteEndpoints;
  /** Resolves when this host has the cluster's networks, and the session knows the other nodes. */
  readonly ready: Promise<void>;
  #markReady = () => {};
  #gossip: EndpointGossip | undefined;
  /** The last revision of the cluster's keys that this node follows. */
  #keysRevision = 0;
  /** The epoch that this host has told the others, and what the host's encryption was last made from. */
  #epoch: string;
  #encryption = "";
  #casRevision = 0;
  #isTellingPlugins = false;
  /** When this node needs a new certificate, in ms since 1970. */
  #renewal = 0;
  /** What this node's certificates were last compared with. */
  #certified = "";
  /** What this node has told the managers and does not find in its record. Undefined if they may have forgotten it. */
  #told: Pick<NodeFacts, "KeysRevision" | "CasRevision" | "HasEtcd"> | undefined;
  #facts: { readonly time: number; readonly found: NodeFacts } | undefined;
  /** How many nodes that did not answer this session has asked to gossip. */
  #contacts = 0;

  constructor(init: SessionInit) {
    this.#init = init;
    setMaxListeners(0, this.#stop.signal); // many checks of paths listen at once
    this.problems = new Problems(init, this.#stop.signal);
    this.managers = new Managers({ ...init, gossip: () => this.#gossip });
    const parts = { ...init, problems: this.problems, managers: this.managers };
    this.role = new ManagerRole({
      ...parts,
      isAlive: (node) => this.#isAlive(node),
      wake: () => void this.update(),
    });
    this.#overlays = new OverlayKeeper(parts);
    this.#epoch = init.overlay.peers.epoch;
    this.paths = new Paths(init);
    this.#remotes = new RemoteEndpoints(init);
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
    void this.#followRecords();
  }

  /** Makes the host match the records. Calls during one update share the next one. Never rejects. */
  update(): Promise<void> {
    this.#next ??= this.#lock.run("update", async () => {
      await Promise.resolve(); // until #next is set
      this.#next = undefined;
      const isKnown = this.#init.records.own !== undefined; // the records may arrive meanwhile
      await this.problems.attempt("manager's server", () => this.role.keep());
      await this.problems.attempt("certificate", () => this.#renewCertificate());
      await this.problems.attempt("gossip", () => this.#keepGossip());
      await this.problems.attempt("facts about this node", () => this.#tellFacts());
      await this.#overlays.keepNetworks();
      await this.problems.attempt("services", () => this.#overlays.keepServices());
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
    return this.problems.attempt("paths to the other nodes", async () => {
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
    const tunnels = () => records.own && `${records.own.vtep} ${mtuBetween(records.nodes)}`;
    while (!signal.aborted) {
      try {
        for await (const changes of this.managers.records(signal)) {
          if (changes.Complete) this.#told = undefined; // the manager may have lost its last records
          const former = tunnels();
          await records.take(changes);
          if (this.problems.delete("manager")) log.info({}, "this node follows a manager again");
          if (former !== undefined && former !== tunnels()) await controller.repair(); // they have a new address or MTU
          void this.update(); // further changes may arrive before it begins
        }
      } catch (error) {
        this.problems.report("manager", error);
        if (isWeftError(error, "NODE_REMOVED")) return this.close(); // a removed node never returns
      }
      await clock.sleep(reconnectMs, signal).catch(() => {}); // the session ends
    }
  }

  /** Trusts the CAs that the cluster has now. Gets a new certificate if the node's certificate is old, or of a former CA or role. */
  async #renewCertificate(): Promise<void> {
    const { clock, records } = this.#init;
    const { own, fabric, joined: member } = records;
    const cas = fabric?.cas;
    const basis = `${cas?.revision} ${own?.role} ${own?.address} ${member.etcd?.member}`;
    if (basis === this.#certified && clock.now() < this.#renewal) return;
    const ca = cas?.members.join("\n") ?? member.credentials.ca;
    const { certificate } = member.credentials;
    const isCurrent =
      clock.now() < renewalTime(certificate) &&
      (own === undefined || (isSignedBy(certificate, ca) && roleIn(certificate) === own.role));
    const credentials = { ...(isCurrent ? member.credentials : await this.#newCertificate()), ca };
    if (!deepEqual(credentials, member.credentials)) await records.putMember({ ...member, credentials });
    await this.role.renew();
    this.#certified = basis;
    this.#casRevision = cas?.revision ?? 0;
    this.#renewal = renewalTime(credentials.certificate);
  }

  async #newCertificate(): Promise<Omit<NodeCredentials, "ca">> {
    const { key, request } = await createSigningRequest();
    // A manager signs its own. If it has expired, because the host was off for long, no connection works any more.
    const { Certificate } = await (this.role.manager?.renew(
      { id: this.#init.records.joined.node },
      request,
    ) ?? this.managers.ask((manager) => manager.renew(request)));
    return { certificate: Certificate, key };
  }

  /** Tells the managers when this host has another address or other subnets than before. */
  async #tellFacts(): Promise<void> {
    const { own } = this.#init.records;
    if (own === undefined) return;
    const found = await this.#factsNow(own);
    const followed = {
      KeysRevision: this.#keysRevision,
      CasRevision: this.#casRevision,
      HasEtcd: found.HasEtcd,
    };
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
    await this.managers.ask((manager) => manager.update(now));
    this.#told = followed;
    // No answer arrives at the former address.
    if (now.Address !== own.address) this.managers.reconnect();
  }

  /** Returns facts about this host that are at most a second old. Many records may change in a second. */
  async #factsNow(own: NodeRecord): Promise<NodeFacts> {
    const time = this.#init.clock.monotonic();
    if (this.#facts === undefined || time - this.#facts.time > factsLifetimeMs)
      this.#facts = { time, found: await nodeFacts(this.#init, this.#init.records.joined, own) };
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
