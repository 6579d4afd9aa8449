// Single-writer gossip. Each node signs a presence, which all nodes replicate, and one state per network, which
// only that network's participants replicate. Any node can relay a state, but only its owner can change it. The
// members and their public keys come from the managers' records, so there is no join protocol.
// See docs/internals/gossip.md.

import { type Id, type IpAddress, WeftError } from "../../core/index.ts";
import { Cipher } from "./cipher.ts";
import type { GossipEnv } from "./environment.ts";
import { FailureDetector } from "./failure-detector.ts";
import { maxEntries, type Request, type Response, type Scope } from "./messages.ts";
import { Messenger } from "./messenger.ts";
import { type Member, type Peer, Peers } from "./peers.ts";
import { sample } from "./random.ts";
import { presenceOf, Replica } from "./replica.ts";
import { Replicator } from "./replicator.ts";
import { type Entries, type Entry, entryOf, type SignedState, signState } from "./signed-state.ts";
import { type Signer, signerOf } from "./signing-key.ts";
import { TimerGroup } from "./timer-group.ts";
import type { Transport } from "./transport/index.ts";

/** How many peers are contacted concurrently when starting, joining a network or leaving the cluster. */
const syncPeers = 3;
/** How long joining a network or leaving the cluster waits for one of those peers. */
const syncTimeoutMs = 2000;
/** How long to wait for a new participant's state to be pushed before fetching it. */
const pushWaitMs = 250;

export interface GossipInit {
  readonly node: Id;
  readonly signingKey: string;
  readonly transport: Transport;
  readonly environment: GossipEnv;
  /** Encryption keys, primary first. */
  readonly keys: readonly Uint8Array[];
  /** Returns the cluster's nodes by ID, including this one. */
  readonly members: () => ReadonlyMap<string, Member>;
  /** Called when another node's entries in a network may have changed, or when it fails or recovers. */
  readonly onChange: (network: Id, node: Id) => void;
}

interface JoinedNetwork {
  /** This node's entries, including changes that are not signed yet. */
  readonly entries: Map<string, Entry>;
  synced?: Promise<void>;
  isCheckScheduled?: boolean;
}

/** One node's gossip instance. */
export class Gossip {
  readonly replica = new Replica();
  readonly #init: GossipInit;
  readonly #sign: Signer;
  readonly #cipher: Cipher;
  readonly #timers: TimerGroup;
  readonly #messenger: Messenger;
  readonly #peers: Peers;
  readonly #detector: FailureDetector;
  readonly #replicator: Replicator;
  readonly #networks = new Map<Id, JoinedNetwork>();
  /** The scopes with local changes that are not signed yet. */
  readonly #changed = new Set<Scope>(["cluster"]);
  /** The nodes that have failed since their last presence. */
  readonly #failed = new Set<Id>();
  /** When a packet last arrived from each address passed to {@link ping}, in monotonic ms. */
  readonly #lastPacket = new Map<IpAddress, number>();
  /** The highest version that this node is known to have signed, in any scope. */
  #version: number;
  #phase: "new" | "running" | "leaving" = "new";

  constructor(init: GossipInit) {
    const { node, members, transport } = init;
    const timers = new TimerGroup(init.environment.timers);
    const environment = { ...init.environment, timers };
    this.#init = init;
    this.#timers = timers;
    this.#sign = signerOf(init.signingKey);
    this.#cipher = new Cipher(init.keys);
    // The time usually exceeds the previous run's versions. If it doesn't, onOutranked() corrects it.
    this.#version = Math.max(0, Math.floor(environment.wallClock()));
    this.#messenger = new Messenger({
      ...environment,
      transport,
      cipher: this.#cipher,
      serve: (request, from) => this.#serve(request, from),
      onPacket: (from) => {
        if (this.#lastPacket.has(from)) this.#lastPacket.set(from, timers.monotonic());
      },
    });
    const shared = { ...environment, node, members, replica: this.replica, messenger: this.#messenger };
    this.#peers = new Peers(shared);
    this.#replicator = new Replicator({
      ...shared,
      peers: this.#peers,
      onStored: (state, previous) => this.#onStored(state, previous),
      onOutranked: ({ scope, version }) => {
        this.#version = Math.max(this.#version, version);
        this.#publishNow(scope);
      },
    });
    this.#detector = new FailureDetector({
      ...shared,
      peers: this.#peers,
      refute: () => this.#publishNow("cluster"),
      onFailed: (failed) => {
        this.#failed.add(failed);
        for (const network of this.#networks.keys()) init.onChange(network, failed);
      },
      onContact: async (peer) => {
        if (await this.#replicator.sync(peer.address, "cluster", peer.id))
          await this.#replicator.repair(peer);
      },
    });
  }

  /**
   * Starts gossiping. Set all existing entries first: peers treat every state as complete, so a partial one
   * would withdraw entries that this node published before it restarted.
   */
  start(): void {
    this.#phase = "running";
    this.#flush();
    this.#messenger.start();
    this.#detector.start();
    this.#replicator.start();
  }

  /** Forgets removed members and contacts a few that aren't alive. Call it when the members change. */
  syncMembers(): Promise<void> {
    const { node, members } = this.#init;
    for (const id of this.replica.participants("cluster")) {
      if (id === node || members().has(id)) continue;
      for (const scope of this.replica.scopes) this.replica.delete(scope, id);
      this.#peers.forget(id);
      this.#failed.delete(id);
    }
    return this.#detector.reconnect(syncPeers);
  }

  /** Replaces the encryption keys. The first key becomes the primary. */
  useKeys(keys: readonly Uint8Array[]): void {
    this.#cipher.keys = keys;
  }

  get counters() {
    return { ...this.#detector.counters, ...this.#messenger.counters };
  }

  isAlive(node: Id): boolean {
    return this.#peers.healthOf(node) === "alive";
  }

  /** Whether a node was suspected and did not refute that in time. */
  hasFailed(node: Id): boolean {
    return this.#peers.healthOf(node) === "failed";
  }

  /** Returns the address that a node last signed, which may be more recent than its record. */
  addressOf(node: Id): IpAddress | undefined {
    return this.replica.addressOf(node);
  }

  /** Sends one direct UDP ping and resolves with whether the node replied. */
  ping(peer: Peer): Promise<boolean> {
    if (!this.#lastPacket.has(peer.address)) this.#lastPacket.set(peer.address, Number.NEGATIVE_INFINITY);
    return this.#detector.ping(peer);
  }

  /** Returns when a previously pinged address last sent a packet, in monotonic ms. */
  lastPacketFrom(address: IpAddress): number | undefined {
    return this.#lastPacket.get(address);
  }

  hasJoined(network: Id): boolean {
    return this.#networks.has(network);
  }

  /** Starts replicating a network. Resolves after the initial sync or a timeout. Idempotent; never rejects. */
  async joinNetwork(network: Id): Promise<void> {
    await this.#join(network).synced;
  }

  /** Stops replicating a network, and withdraws this node's entries from it. */
  leaveNetwork(network: Id): void {
    if (!this.#networks.delete(network)) return;
    this.replica.leave(network);
    this.#publishNow("cluster");
  }

  /** Sets one of this node's entries, joining the network if necessary. Throws TABLE_FULL. */
  set(network: Id, key: string, value: string): void {
    const { entries } = this.#join(network);
    if (entries.get(key)?.value === value) return;
    if (!entries.has(key) && entries.size >= maxEntries)
      throw new WeftError(
        "TABLE_FULL",
        `this node already publishes ${maxEntries} entries on the network. Use another node or network`,
      );
    entries.set(key, entryOf(key, value));
    this.#publishSoon(network);
  }

  delete(network: Id, key: string): void {
    if (this.#networks.get(network)?.entries.delete(key)) this.#publishSoon(network);
  }

  /** Returns all of a node's entries in a network, even if it has failed, or undefined if they are unknown. */
  entriesOf(network: Id, node: Id): Entries | undefined {
    if (node === this.#init.node) return this.#networks.get(network)?.entries;
    if (this.replica.participates(network, node)) return this.replica.get(network, node)?.entries;
    return this.replica.participates("cluster", node) ? new Map() : undefined;
  }

  /** Fetches a node's latest states for a network from that node, or else from several peers. Never rejects. */
  async refresh(network: Id, { id, address }: Peer): Promise<void> {
    const fetchFrom = (source: IpAddress) => {
      const syncs = [
        this.#replicator.sync(source, "cluster", id),
        this.#replicator.sync(source, network, id),
      ];
      return this.#timers.anySucceeds(syncTimeoutMs, [
        Promise.all(syncs).then((done) => done.every(Boolean)),
      ]);
    };
    if (await fetchFrom(address)) return;
    // Choose from the records, because the replica may still be nearly empty.
    const { node, members, environment } = this.#init;
    const others = [...members().values()].filter((member) => member.id !== id && member.id !== node);
    await Promise.all(sample(environment.random, others, syncPeers).map((peer) => fetchFrom(peer.address)));
  }

  /** Announces that this node is leaving the cluster, then stops. Peers drop its entries immediately. */
  async leave(): Promise<void> {
    this.#phase = "leaving";
    this.#publishNow("cluster");
    await this.#syncWithAny("cluster");
    await this.close();
  }

  /** Stops gossiping. Peers keep this node's entries. */
  close(): Promise<void> {
    this.#flush();
    this.#timers.close();
    return this.#messenger.close();
  }

  #join(network: Id): JoinedNetwork {
    const known = this.#networks.get(network);
    if (known !== undefined) return known;
    const joined: JoinedNetwork = { entries: new Map() };
    this.#networks.set(network, joined);
    this.replica.join(network);
    this.#publishNow("cluster");
    this.#publishNow(network);
    joined.synced = this.#syncWithAny(network);
    return joined;
  }

  async #syncWithAny(scope: Scope): Promise<void> {
    const syncs = this.#peers
      .pick(scope, syncPeers)
      .map(({ address }) => this.#replicator.sync(address, scope));
    await this.#timers.anySucceeds(syncTimeoutMs, syncs);
  }

  /** Batches the changes of one event loop iteration into one version. */
  #publishSoon(scope: Scope): void {
    if (this.#changed.size === 0) this.#timers.after(0, () => this.#flush());
    this.#changed.add(scope);
  }

  #publishNow(scope: Scope): void {
    this.#changed.add(scope);
    this.#flush();
  }

  /** Signs and broadcasts a new version of each changed scope. */
  #flush(): void {
    if (this.#phase === "new") return;
    const { node } = this.#init;
    for (const scope of this.#changed) {
      const entries = scope === "cluster" ? this.#presence() : this.#networks.get(scope)?.entries;
      if (entries === undefined) continue;
      const previous = this.replica.get(scope, node);
      const state = signState(this.#sign, { node, scope, version: ++this.#version }, entries, previous);
      this.replica.put(state);
      this.#replicator.push(state, previous);
    }
    this.#changed.clear();
  }

  #presence(): Entries {
    if (this.#phase === "leaving") return new Map();
    return presenceOf(this.#init.transport.socketAddress.address, this.#networks.keys());
  }

  #onStored({ head: { scope, node }, entries }: SignedState, previous: SignedState | undefined): void {
    if (scope !== "cluster") {
      this.#init.onChange(scope, node);
      return;
    }
    // Unless the node has recovered, arrived or left, only the networks that it joined or left are affected.
    const affectsAll = this.#failed.delete(node) || !previous?.entries.size || entries.size === 0;
    for (const [network, joined] of this.#networks) {
      if (!affectsAll && entries.has(network) === previous?.entries.has(network)) continue;
      if (entries.has(network)) this.#checkForMissingStates(network, joined);
      else if (previous?.entries.has(network)) this.replica.delete(network, node);
      this.#init.onChange(network, node);
    }
  }

  /** Nodes that join a network at the same time don't know each other yet, so their pushes can miss. */
  #checkForMissingStates(network: Id, joined: JoinedNetwork): void {
    if (joined.isCheckScheduled) return;
    joined.isCheckScheduled = true;
    this.#timers.after(pushWaitMs, () => {
      joined.isCheckScheduled = false;
      const isMissing = (node: Id) => this.isAlive(node) && this.replica.get(network, node) === undefined;
      if (this.hasJoined(network) && this.replica.participants(network).some(isMissing))
        void this.#syncWithAny(network);
    });
  }

  async #serve(request: Request, from: IpAddress): Promise<Response | undefined> {
    switch (request.type) {
      case "ping":
        return this.#detector.servePing(request.node, request.suspected);
      case "indirect-ping":
        return this.#detector.serveIndirectPing(request.node);
      case "suspect":
        this.#detector.suspect(request.node, request.incarnation);
        return undefined;
      case "push":
        this.#replicator.servePush(request.update, from);
        return undefined;
      case "compare":
        return this.#replicator.serveCompare(request.sender, request.digest);
      case "sync":
        return this.#replicator.serveSync(request.scope, request.only, request.stamps);
      case "backfill":
        return this.#replicator.serveBackfill(request, from);
    }
  }
}
