import { ConcurrencyLimit } from "../../../core/index.ts";
import { randomFraction } from "../random.ts";
import type { DbState } from "./db-state.ts";
import type { LocalNetwork } from "./local-network.ts";
import type { BulkSync } from "./messages.ts";
import { eventOf } from "./tables.ts";
import { encodeMessage, partOverhead } from "./wire/codec.ts";

/** Limit on the bulk syncs that this node requests at the same time. */
const maxRequests = 16;
/** Limit on the bulk syncs that this node answers at the same time. */
const maxAnswers = 8;
/**
 * When several nodes return after a failure within `returnedDelay` ms, this node exchanges entries with
 * `maxReturnedPeers` of them.
 */
const maxReturnedPeers = 3;
const returnedDelay = 1_000;
/**
 * After an answer, this node waits before it answers the same peer again: `minPause` ms, plus the time that the
 * answer takes at `bytesPerMs` (10 MB/s). A short request causes a long answer, so the pause limits the cost of a
 * flood of requests.
 */
const minPause = 50;
const bytesPerMs = 10_000;
/**
 * When another node joins a network that this node has not synced yet, or joined less than `newcomerTime` ms ago, this node
 * asks for entries after a random delay of up to `firstSyncDelay` ms. Nodes that join at the same time do not know each
 * other when they write their first entries, so these entries do not reach all of them by gossip.
 */
const firstSyncDelay = 500;
const newcomerTime = 5_000;

interface PendingAnswer {
  readonly peer: string;
  readonly networks: readonly string[];
  finish: (isAnswered: boolean) => void;
  /** Restarts the timeout, because a part of the answer arrived. */
  extend: () => void;
}

/**
 * Exchanges all entries of a network with another member: each side sends its entries and keeps the later versions.
 *
 * A long bulk sync is split into several messages, and only the last one names the networks. weft's nodes thereby
 * know that an answer is complete. libnetwork's nodes read the names only in requests (moby:
 * daemon/libnetwork/networkdb/delegate.go, handleBulkSync).
 */
export class BulkSyncs {
  readonly #state: DbState;
  readonly #pendingAnswers = new Set<PendingAnswer>();
  readonly #requestLimit = new ConcurrencyLimit(maxRequests);
  readonly #answerLimit = new ConcurrencyLimit(maxAnswers);
  /** Networks that each peer asked for, until this node starts to send them. */
  readonly #requestedNetworks = new Map<string, Set<string>>();
  /** Peers that this node is answering. */
  readonly #answeringPeers = new Set<string>();
  /** Nodes that returned after a failure and that this node has not asked yet. */
  readonly #returned = new Set<string>();
  /** Networks whose first bulk sync is scheduled. */
  readonly #scheduledNetworks = new Set<string>();
  #isSyncingAll = false;
  #isStopped = false;

  constructor(state: DbState) {
    this.#state = state;
  }

  /** Ends all exchanges. Pending requests count as not answered. */
  stop(): void {
    this.#isStopped = true;
    for (const pending of this.#pendingAnswers) pending.finish(false);
  }

  /**
   * Asks several members for the entries of a network that this node joins. Replaces members that do not answer.
   * Resolves `joinSettleTime` ms after the first answer, or earlier when no request is pending. Never rejects.
   */
  async syncNewNetwork(network: LocalNetwork): Promise<void> {
    const peers = this.#state.sample(this.#peersOn(network.id), Number.POSITIVE_INFINITY);
    if (peers.length === 0 || network.isSyncing) return;
    network.isSyncing = true;
    try {
      await this.#requestUntilAnswered(network, peers);
    } finally {
      network.isSyncing = false;
    }
  }

  /** Handles a network that may have a new member; see {@link firstSyncDelay}. */
  memberJoined(id: string): void {
    if (this.#scheduledNetworks.has(id) || !this.#needsSync(id)) return;
    this.#scheduledNetworks.add(id);
    const { timers, random } = this.#state.environment;
    timers.after(randomFraction(random) * firstSyncDelay, () => {
      this.#scheduledNetworks.delete(id);
      // The new member may have asked this node in the meantime.
      const network = this.#state.networks.get(id);
      if (network !== undefined && this.#needsSync(id)) void this.syncNewNetwork(network);
    });
  }

  #needsSync(id: string): boolean {
    const network = this.#state.networks.get(id);
    if (network === undefined || this.#peersOn(id).length === 0) return false;
    return !network.hasSynced || this.#state.now() - network.joinedAt < newcomerTime;
  }

  /**
   * Runs the periodic bulk sync of all networks. For each network, asks one random member, or a second one when the
   * first does not answer. Never rejects.
   */
  async syncAll(): Promise<void> {
    if (this.#isSyncingAll) return;
    this.#isSyncingAll = true;
    try {
      const rest = new Set(this.#state.networks.keys());
      for (const network of this.#state.sample(rest, rest.size)) {
        if (!rest.has(network)) continue;
        for (const peer of this.#state.sample(this.#peersOn(network), 2)) {
          const common = this.#commonNetworks(peer);
          if (!(await this.#request(peer, common))) continue;
          for (const done of common) rest.delete(done);
          break;
        }
      }
    } finally {
      this.#isSyncingAll = false;
    }
  }

  /**
   * Handles a node that returned after a failure: exchanges the entries that both sides wrote meanwhile. If several
   * nodes return together, only some of them are asked.
   */
  nodeReturned(peer: string): void {
    this.#returned.add(peer);
    if (this.#returned.size > 1) return;
    const { timers, random } = this.#state.environment;
    timers.after(randomFraction(random) * returnedDelay, () => {
      const peers = this.#state.sample(this.#returned, maxReturnedPeers);
      this.#returned.clear();
      for (const name of peers) void this.#request(name, this.#commonNetworks(name));
    });
  }

  /** Handles a bulk sync message. The caller must have applied the payload before. */
  handle({ node, networks, unsolicited }: BulkSync): void {
    for (const id of networks) {
      const network = this.#state.networks.get(id);
      if (network !== undefined && this.#state.nodes.isOn(node, id)) network.hasSynced = true;
    }
    if (unsolicited) {
      this.#answer(node, networks);
      return;
    }
    const answered = new Set(networks);
    for (const pending of this.#pendingAnswers) {
      if (pending.peer !== node) continue;
      if (pending.networks.every((network) => answered.has(network))) pending.finish(true);
      else pending.extend();
    }
  }

  #peersOn(network: string): string[] {
    const { nodes, self } = this.#state;
    return nodes.activeOn(network).flatMap(({ name }) => (name === self ? [] : [name]));
  }

  #commonNetworks(peer: string): string[] {
    return [...this.#state.networks.keys()].filter((network) => this.#state.nodes.isOn(peer, network));
  }

  #requestUntilAnswered(network: LocalNetwork, peers: string[]): Promise<void> {
    const { joinSettleTime, joinSyncPeers } = this.#state.options;
    return new Promise((resolve) => {
      const requestFromNext = async () => {
        for (let peer = peers.pop(); peer !== undefined; peer = peers.pop())
          if (await this.#request(peer, [network.id])) {
            this.#state.environment.timers.after(joinSettleTime, resolve);
            return;
          }
      };
      const requests = Array.from({ length: joinSyncPeers }, requestFromNext);
      void Promise.all(requests).then(() => resolve());
    });
  }

  /** Asks one peer for its entries. Resolves to whether the peer answered. */
  async #request(peer: string, networks: readonly string[]): Promise<boolean> {
    if (networks.length === 0) return false;
    return this.#requestLimit.run(async () => {
      if (this.#isStopped) return false;
      const { counters } = this.#state;
      counters.bulkSyncs++;
      const answer = this.#answerFrom(peer, networks);
      const { isSent } = await this.#send(peer, networks, true);
      const isAnswered = isSent && (await answer.within(this.#state.options.bulkSyncTimeout));
      answer.forget();
      if (!isAnswered) counters.bulkSyncFailures++;
      return isAnswered;
    });
  }

  /**
   * Starts to wait for the answer of a peer. Call this before sending the request: the answer may arrive while the
   * last part of the request is still being sent.
   */
  #answerFrom(peer: string, networks: readonly string[]) {
    const pending: PendingAnswer = { peer, networks, finish: () => {}, extend: () => {} };
    const answer = new Promise<boolean>((resolve) => {
      pending.finish = resolve;
    });
    this.#pendingAnswers.add(pending);
    return {
      within: (timeout: number): Promise<boolean> => {
        let cancel = () => {};
        pending.extend = () => {
          cancel();
          cancel = this.#state.environment.timers.after(timeout, () => pending.finish(false));
        };
        pending.extend();
        return answer.finally(() => cancel());
      },
      forget: () => this.#pendingAnswers.delete(pending),
    };
  }

  /** Answers a request. Each peer gets one answer at a time; requests that arrive meanwhile are answered together. */
  #answer(peer: string, networks: readonly string[]): void {
    const requested = this.#requestedNetworks.get(peer);
    if (requested !== undefined) {
      for (const network of networks)
        if (requested.size < this.#state.options.maxNetworks) requested.add(network);
      return;
    }
    this.#requestedNetworks.set(peer, new Set(networks.slice(0, this.#state.options.maxNetworks)));
    if (!this.#answeringPeers.has(peer)) void this.#answerAll(peer);
  }

  async #answerAll(peer: string): Promise<void> {
    this.#answeringPeers.add(peer);
    while (this.#requestedNetworks.has(peer)) {
      const { bytes } = await this.#answerLimit.run(() => {
        const networks = [...(this.#requestedNetworks.get(peer) ?? [])];
        this.#requestedNetworks.delete(peer);
        return this.#send(peer, networks, false);
      });
      await this.#pause(minPause + bytes / bytesPerMs);
    }
    this.#answeringPeers.delete(peer);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#state.environment.timers.after(ms, resolve);
    });
  }

  /** Sends the entries of some networks to a peer. Resolves to the number of bytes, and whether everything was sent. */
  async #send(peer: string, networks: readonly string[], unsolicited: boolean) {
    const { cluster, tableClock, self, counters } = this.#state;
    let bytes = 0;
    try {
      for (const { parts, isLast } of this.#pieces(networks)) {
        const member = cluster.member(peer);
        if (member === undefined || this.#isStopped) return { bytes, isSent: false };
        const payload = encodeMessage({ kind: "compound", parts });
        const head = { kind: "bulk-sync", time: tableClock.time, node: self, payload } as const;
        const tail = isLast ? { unsolicited, networks } : { unsolicited: false, networks: [] };
        const message = encodeMessage({ ...head, ...tail });
        bytes += message.length;
        counters.syncBytesSent += message.length;
        await cluster.sendReliable(member, message);
      }
      return { bytes, isSent: true };
    } catch {
      counters.sendFailures++;
      return { bytes, isSent: false };
    }
  }

  /**
   * Groups the events of a bulk sync into pieces of limited size, one for each message. Entries that are written
   * during the iteration may or may not be included.
   */
  *#pieces(ids: readonly string[]): Generator<{ parts: Uint8Array[]; isLast: boolean }> {
    let parts: Uint8Array[] = [];
    let bytes = 0;
    for (const part of this.#parts(ids)) {
      if (parts.length > 0 && bytes + part.length > this.#state.options.bulkSyncPieceBytes) {
        yield { parts, isLast: false };
        parts = [];
        bytes = 0;
      }
      parts.push(part);
      bytes += part.length + partOverhead;
    }
    yield { parts, isLast: true };
  }

  *#parts(ids: readonly string[]): Generator<Uint8Array> {
    const networks = ids.flatMap((id) => this.#state.networks.get(id) ?? []);
    // Sends the attachments first: the receiver refuses an entry unless it knows that the owner is on the network.
    for (const { leaving, ...rest } of this.#state.nodes.attachmentsOf(networks.map(({ id }) => id)))
      yield encodeMessage({ kind: "network", change: leaving ? "leave" : "join", ...rest });
    // Sends the tombstones before the other entries, for which they may make room.
    for (const { id, tables } of networks)
      for (const [entryKey, entry] of tables.tombstonesFirst()) {
        const event = eventOf({ network: id, ...entryKey }, entry, this.#state.now());
        if (event !== undefined) yield encodeMessage(event);
      }
  }
}
