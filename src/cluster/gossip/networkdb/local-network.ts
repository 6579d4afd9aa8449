import { BroadcastQueue } from "../broadcast-queue.ts";
import type { NetworkDbOptions } from "./options.ts";
import { Tables } from "./tables.ts";
import { compoundOverhead, partOverhead } from "./wire/codec.ts";

/** Whether a message is about an entry of this node or came from another node. Own messages are sent first. */
export type MessageOrigin = "own" | "received";

/** A network that this node is on: its tables, and the messages that wait to be gossiped. */
export class LocalNetwork {
  readonly id: string;
  /** When this node joined the network, in ms of the monotonic clock. */
  readonly joinedAt: number;
  /** When this node last announced that it is on the network, in ms of the monotonic clock. */
  announcedAt: number;
  readonly tables: Tables;
  readonly ownQueue: BroadcastQueue;
  readonly receivedQueue: BroadcastQueue;
  /** Messages that are too long for a packet. */
  readonly streamQueue: BroadcastQueue;
  /** Set once this node has exchanged entries with another member. */
  hasSynced = false;
  /**
   * Set during the first bulk sync. Events that arrive meanwhile are not passed on, because the other members know
   * them already.
   */
  isSyncing = false;
  /** The promise that `joinNetwork` returned. */
  joining: Promise<void> = Promise.resolve();
  /** Largest message that fits a packet, in bytes. */
  readonly #maxPacketMessage: number;

  constructor(id: string, now: number, { maxQueued, packetBytes, maxTombstones }: NetworkDbOptions) {
    this.id = id;
    this.tables = new Tables(maxTombstones);
    this.joinedAt = now;
    this.announcedAt = now;
    this.#maxPacketMessage = packetBytes - compoundOverhead - partOverhead;
    this.ownQueue = new BroadcastQueue(maxQueued);
    this.receivedQueue = new BroadcastQueue(maxQueued);
    this.streamQueue = new BroadcastQueue(maxQueued);
  }

  /** Number of messages that wait. */
  get queued(): number {
    return this.ownQueue.size + this.receivedQueue.size + this.streamQueue.size;
  }

  /**
   * Queues a message about one key, in place of older messages about the key. Returns false when a queue was full
   * and dropped another message.
   */
  queue(origin: MessageOrigin, table: string, key: string, message: Uint8Array): boolean {
    const name = `${table}\0${key}`;
    for (const queue of [this.ownQueue, this.receivedQueue, this.streamQueue]) queue.remove(name);
    const queue =
      message.length > this.#maxPacketMessage
        ? this.streamQueue
        : origin === "own"
          ? this.ownQueue
          : this.receivedQueue;
    return queue.add(name, message);
  }

  /** Drops all waiting messages. Used when the network has no other member. */
  dropQueued(): void {
    for (const queue of [this.ownQueue, this.receivedQueue, this.streamQueue]) queue.clear();
  }
}
