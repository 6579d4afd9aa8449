// States spread in two ways. A change is pushed over UDP as a delta, and each receiver forwards it. Anti-entropy
// repairs whatever that misses: every few seconds, a node compares digests with one peer, and the two exchange
// their newer states over TCP. Rejected updates aren't remembered, so anti-entropy also retries a state whose
// signer was not in the records yet.

import type { Id, IpAddress } from "../../core/index.ts";
import {
  type Batch,
  type Head,
  maxDigests,
  maxUpdates,
  type Request,
  type Response,
  type Scope,
  type Stamp,
  type Update,
} from "./messages.ts";
import { fitsInPacket } from "./messenger.ts";
import type { Member, Peer, Peers, PeersInit } from "./peers.ts";
import { sample } from "./random.ts";
import { applyUpdate, isAuthentic, isNewer, type SignedState, updateSince } from "./signed-state.ts";
import type { TimerGroup } from "./timer-group.ts";

/** A sync lists every participant, so large clusters run anti-entropy less often. */
const repairInterval = { minMs: 5000, perNodeMs: 25 } as const;
/** No more updates are added to a message once it has this many bytes. */
const batchBytes = 1 << 20;

export interface ReplicatorInit extends PeersInit {
  readonly timers: TimerGroup;
  readonly peers: Peers;
  readonly members: () => ReadonlyMap<string, Member>;
  /** Called after another node's state has been stored. */
  readonly onStored: (state: SignedState, previous: SignedState | undefined) => void;
  /** Called when a peer has a state from an earlier run of this node that outranks the current one. */
  readonly onOutranked: (head: Head) => void;
}

/** `incomplete` means that the head is authentic and new, but the changes don't lead to it. */
type Outcome = "stored" | "incomplete" | "ignored";

export class Replicator {
  readonly #init: ReplicatorInit;
  /** For each state that is being fetched, the latest head announced and who announced it. */
  readonly #fetching = new Map<string, { readonly head: Head; readonly from: IpAddress }>();

  constructor(init: ReplicatorInit) {
    this.#init = init;
  }

  start(): void {
    const { timers, random, replica, peers, members } = this.#init;
    const intervalMs = () => Math.max(repairInterval.minMs, members().size * repairInterval.perNodeMs);
    timers.every(random, intervalMs, () => {
      // Choose the scope first, or the participants of a small network would rarely meet in a large cluster.
      const [scope = "cluster"] = sample(random, replica.scopes, 1);
      const peer = peers.pick(scope, 1)[0] ?? peers.pick("cluster", 1)[0];
      if (peer !== undefined) void this.repair(peer);
    });
  }

  /** Broadcasts a change. If it doesn't fit in a packet, only the head is sent and receivers fetch the rest. */
  push(state: SignedState, previous: SignedState | undefined): void {
    const { peers, replica } = this.#init;
    const { head } = state;
    const delta: Request = { type: "push", update: updateSince(state, previous?.head) };
    const request = fitsInPacket(delta) ? delta : { ...delta, update: updateSince(state, head) };
    peers.broadcast(head.scope, request, () => replica.get(head.scope, head.node) === state);
  }

  /** Syncs every shared scope in which this node and a peer differ. */
  async repair({ id, address }: Peer): Promise<void> {
    const { node, replica, messenger } = this.#init;
    const request: Request = {
      type: "compare",
      sender: node,
      digest: replica.digest(replica.sharedWith(id)),
    };
    const response =
      (await messenger.request("udp", address, request)) ??
      (await messenger.request("tcp", address, request));
    if (response?.type !== "digests") return;
    // The cluster scope comes first, and syncing it can reveal more shared networks.
    for (const scope of replica.scopes) {
      const differs = replica.participates(scope, id) && !response.digests.includes(replica.digest([scope]));
      if (differs && !(await this.sync(address, scope))) return;
    }
  }

  /** Exchanges a scope's newer states with a peer, or `only` one node's. Returns whether the peer responded. */
  async sync(address: IpAddress, scope: Scope, only?: Id): Promise<boolean> {
    const { messenger } = this.#init;
    const stamps = this.#states(scope, only).map(({ head }) => this.#stampOf(scope, head.node));
    const response = await messenger.request("tcp", address, { type: "sync", scope, only, stamps });
    if (response?.type !== "states") return false;
    const hasProgressed = this.#acceptBatch(response, address, { forwards: only !== undefined });
    if (response.hasMore && hasProgressed) return this.sync(address, scope, only);

    const wanted = new Set(response.outdated.map(({ node }) => node));
    const states = this.#states(scope, only).filter(({ head }) => wanted.has(head.node));
    const batch = this.#batch(states, response.outdated);
    if (batch.updates.length > 0) void messenger.request("tcp", address, { type: "backfill", ...batch });
    return true;
  }

  servePush(update: Update, from: IpAddress): void {
    if (this.#accept(update, from, { forwards: true }) === "incomplete") void this.#fetch(update.head, from);
  }

  serveCompare(sender: Id, digest: string): Response {
    const { replica } = this.#init;
    const shared = replica.sharedWith(sender);
    if (replica.digest(shared) === digest) return { type: "ack" };
    return { type: "digests", digests: shared.slice(0, maxDigests).map((scope) => replica.digest([scope])) };
  }

  serveSync(scope: Scope, only: Id | undefined, stamps: readonly Stamp[]): Response {
    const { replica, members } = this.#init;
    const outdated = stamps
      .filter(({ node }) => replica.has(scope) && members().has(node))
      .filter((stamp) => isNewer(stamp, replica.get(scope, stamp.node)?.head))
      .map(({ node }) => this.#stampOf(scope, node));
    return { type: "states", ...this.#batch(this.#states(scope, only), stamps), outdated };
  }

  serveBackfill(batch: Batch, from: IpAddress): Response {
    this.#acceptBatch(batch, from, { forwards: false });
    return { type: "ack" };
  }

  /** Returns whether any update was stored. */
  #acceptBatch(
    { updates, failed }: Batch,
    from: IpAddress,
    options: { readonly forwards: boolean },
  ): boolean {
    const stored = updates.filter((update) => this.#accept(update, from, options) === "stored");
    // A dead node's last presence must not make it look alive to a node that has just started.
    for (const { head } of stored)
      if (head.scope === "cluster" && failed.includes(head.node))
        this.#init.peers.mark(head.node, head.version, "failed");
    return stored.length > 0;
  }

  /** Verifies and stores an update. All states from other nodes enter the replica here. */
  #accept(update: Update, from: IpAddress, { forwards }: { readonly forwards: boolean }): Outcome {
    const { node, replica, members, messenger, onStored, onOutranked } = this.#init;
    const { head } = update;
    const previous = replica.get(head.scope, head.node);
    const key = members().get(head.node)?.verifyingKey;
    if (key === undefined || !replica.has(head.scope) || !isNewer(head, previous?.head)) return "ignored";
    if (!isAuthentic(head, key)) {
      messenger.warn(from, "invalid signature");
      return "ignored";
    }
    if (head.node === node) {
      onOutranked(head);
      return "ignored";
    }
    const state = applyUpdate(previous, update);
    if (state === undefined) return "incomplete";
    replica.put(state);
    onStored(state, previous);
    if (forwards) this.push(state, previous);
    return "stored";
  }

  /** Fetches the changes that lead to `head`. Concurrent calls for the same state are coalesced. */
  async #fetch(head: Head, from: IpAddress): Promise<void> {
    const { scope, node } = head;
    const key = `${scope} ${node}`;
    const running = this.#fetching.get(key);
    if (running === undefined || !isNewer(running.head, head)) this.#fetching.set(key, { head, from });
    if (running !== undefined) return;
    await this.sync(from, scope, node);
    const latest = this.#fetching.get(key);
    this.#fetching.delete(key);
    if (latest === undefined || latest.head === head) return;
    if (isNewer(latest.head, this.#init.replica.get(scope, node)?.head))
      void this.#fetch(latest.head, latest.from);
  }

  /** Returns as many updates as fit in a message, for a peer that has `stamps`. */
  #batch(states: readonly SignedState[], stamps: readonly Stamp[]): Batch {
    const { random, peers } = this.#init;
    const known = new Map(stamps.map((stamp) => [stamp.node, stamp]));
    const newer = states.filter(({ head }) => isNewer(head, known.get(head.node)));
    const updates: Update[] = [];
    let bytes = 0;
    // The random order keeps states that the peer rejects from crowding out the others.
    for (const state of sample(random, newer, maxUpdates)) {
      const update = updateSince(state, known.get(state.head.node));
      updates.push(update);
      bytes += JSON.stringify(update).length;
      if (bytes >= batchBytes) break;
    }
    const failed = updates.map(({ head }) => head.node).filter((node) => peers.healthOf(node) === "failed");
    return { updates, failed, hasMore: updates.length < newer.length };
  }

  #states(scope: Scope, only: Id | undefined): readonly SignedState[] {
    const { replica } = this.#init;
    if (only === undefined) return replica.states(scope);
    const state = replica.get(scope, only);
    return state === undefined ? [] : [state];
  }

  /** A missing state has a stamp that is older than any other. */
  #stampOf(scope: Scope, node: Id): Stamp {
    const { version = 0, hash = "" } = this.#init.replica.get(scope, node)?.head ?? {};
    return { node, version, hash };
  }
}
