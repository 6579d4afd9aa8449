import { retransmitLimit } from "../broadcast-queue.ts";
import type { Member } from "../cluster.ts";
import type { DbState } from "./db-state.ts";
import type { LocalNetwork } from "./local-network.ts";
import { compoundOverhead, encodeMessage, partOverhead } from "./wire/codec.ts";

/**
 * How long the packets of this node repeat the announcement that it joined a network, in ms. Some members may not
 * have received the first announcement.
 */
const joinRepeatTime = 5_000;
/** Number of packets after which no more early sends start until the next gossip round, on all networks together. */
const earlyPackets = 48;
/** Largest number of packets that an early send gives to each member. */
const packetsPerEarlySend = 2;
/** Room for messages that are too long for a packet: each gossip round sends up to two, over TCP. */
const streamRoom = { overhead: 0, limit: Number.POSITIVE_INFINITY, maxMessages: 2 };
/** Number of rounds in which such a message is sent. TCP loses nothing, so fewer rounds are enough than for packets. */
const streamTransmits = 2;

/** Gossips the waiting messages of each network to the members of that network. */
export class Dissemination {
  readonly #state: DbState;
  readonly #earlySends = new Set<LocalNetwork>();
  #earlyPacketsLeft = earlyPackets;
  #isEarlySendScheduled = false;
  #lastEarlySend = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  constructor(state: DbState) {
    this.#state = state;
  }

  /** Runs one gossip round. */
  tick(): void {
    for (const network of this.#state.networks.values())
      if (network.queued > 0) this.#gossip(network, this.#state.options.packetsPerTick, false);
    this.#earlyPacketsLeft = earlyPackets;
  }

  /**
   * Schedules an early send of a network's new messages, without waiting for the next gossip round. Messages that
   * are queued until then are sent together.
   */
  sendSoon(network: LocalNetwork): void {
    this.#earlySends.add(network);
    if (this.#isEarlySendScheduled) return;
    this.#isEarlySendScheduled = true;
    const { options, environment } = this.#state;
    const wait = this.#lastEarlySend + options.earlySendGap - this.#state.now();
    if (wait > 0) environment.timers.after(wait, () => this.#sendEarly());
    else queueMicrotask(() => this.#sendEarly()); // a timer would wait for whatever else keeps this thread busy
  }

  stop(): void {
    this.#isStopped = true;
  }

  #sendEarly(): void {
    this.#isEarlySendScheduled = false;
    this.#lastEarlySend = this.#state.now();
    for (const network of this.#earlySends) {
      this.#earlySends.delete(network);
      const isJoined = this.#state.networks.get(network.id) === network;
      if (isJoined && !this.#isStopped && this.#earlyPacketsLeft > 0)
        this.#gossip(network, packetsPerEarlySend, true);
    }
  }

  /**
   * Sends up to `packets` packets to some random members. Each message is sent once. With `newOnly`, sends only
   * messages that were never sent before.
   */
  #gossip(network: LocalNetwork, packets: number, newOnly: boolean): void {
    const { nodes, options, self } = this.#state;
    const others = nodes.activeOn(network.id).filter(({ name }) => name !== self);
    if (others.length === 0) {
      network.dropQueued(); // A node that joins later gets all entries by bulk sync.
      return;
    }
    const peers = this.#state.sample(others, options.gossipNodes).flatMap(({ name }) => {
      const member = this.#state.cluster.member(name);
      return member === undefined ? [] : [member];
    });
    for (let i = 0; i < packets; i++) {
      const parts = this.#nextParts(network, newOnly);
      if (parts.length === 0) break;
      const packet = encodeMessage({ kind: "compound", parts });
      for (const peer of peers) this.sendPacket(peer, packet);
    }
    for (const message of network.streamQueue.take({ ...streamRoom, newOnly }))
      for (const peer of peers) void this.#sendReliable(peer, message);
    const maxTransmits = retransmitLimit(options.retransmitMultiplier, others.length + 1);
    network.ownQueue.endRound(maxTransmits);
    network.receivedQueue.endRound(maxTransmits);
    network.streamQueue.endRound(streamTransmits);
  }

  #nextParts(network: LocalNetwork, newOnly: boolean): Uint8Array[] {
    const joinEvent = this.#joinEvent(network);
    const left = (parts: readonly Uint8Array[], room: number) =>
      parts.reduce((rest, part) => rest - part.length - partOverhead, room);
    const limit = left(joinEvent, this.#state.options.packetBytes - compoundOverhead);
    const own = network.ownQueue.take({ overhead: partOverhead, limit, newOnly });
    const received = network.receivedQueue.take({ overhead: partOverhead, limit: left(own, limit), newOnly });
    return own.length + received.length === 0 ? [] : [...joinEvent, ...own, ...received];
  }

  /**
   * Returns this node's join event for the first packets after it joined a network. A member that has not received
   * the event refuses the entries of this node.
   */
  #joinEvent(network: LocalNetwork): Uint8Array[] {
    if (this.#state.now() - network.announcedAt > joinRepeatTime) return [];
    const time = this.#state.nodes.get(this.#state.self)?.attachments.get(network.id)?.time;
    if (time === undefined) return [];
    return [
      encodeMessage({ kind: "network", change: "join", time, node: this.#state.self, network: network.id }),
    ];
  }

  /** Sends a message in a packet, or over TCP if the membership layer refuses the packet as too long. Never throws. */
  sendPacket(peer: Member, packet: Uint8Array): void {
    const { cluster, counters } = this.#state;
    this.#earlyPacketsLeft--;
    counters.packetsSent++;
    counters.bytesSent += packet.length;
    try {
      cluster.sendPacket(peer, packet);
    } catch {
      counters.sendFailures++;
      void this.#sendReliable(peer, packet);
    }
  }

  async #sendReliable(peer: Member, message: Uint8Array): Promise<void> {
    try {
      await this.#state.cluster.sendReliable(peer, message);
    } catch {
      this.#state.counters.sendFailures++;
    }
  }
}
