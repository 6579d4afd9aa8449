interface Broadcast {
  readonly subject: string;
  readonly message: Uint8Array;
  readonly finished: (() => void) | undefined;
  /** Number of completed rounds that included this message. */
  transmits: number;
}

/** The space available for messages in one packet. */
export interface PacketBudget {
  /** Framing overhead per message, in bytes. */
  readonly overhead: number;
  /** Total bytes available, including overhead. */
  readonly limit: number;
  /** Maximum number of messages. Unlimited by default. */
  readonly maxMessages?: number;
  /** Selects only messages that have not been sent yet. */
  readonly newOnly?: boolean;
}

/** `take` stops looking for smaller messages after skipping this many that don't fit in the packet. */
const maxMisses = 100;

/**
 * Queue of encoded messages to gossip. Each message is retransmitted for enough rounds to reach nearly every
 * node (see {@link retransmitLimit}). Messages are ordered by transmit count, then oldest first.
 */
export class BroadcastQueue {
  /** One map per transmit count, holding messages by subject in arrival order. */
  readonly #tiers: Map<string, Broadcast>[] = [];
  readonly #bySubject = new Map<string, Broadcast>();
  readonly #takenInRound: Broadcast[] = [];
  readonly #capacity: number;

  /** Once the queue holds `capacity` messages, adding another evicts the most-transmitted one. */
  constructor(capacity = Number.POSITIVE_INFINITY) {
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#bySubject.size;
  }

  /**
   * Queues a message, replacing any older one with the same subject. `finished` is called once, after the
   * last transmission or when the message is dropped. Returns false if the queue was full and another message
   * was evicted.
   */
  add(subject: string, message: Uint8Array, finished?: () => void): boolean {
    this.remove(subject);
    const isFull = this.size >= this.#capacity;
    if (isFull) this.#dropOne();
    this.#put({ subject, message, finished, transmits: 0 });
    return !isFull;
  }

  remove(subject: string): void {
    const broadcast = this.#bySubject.get(subject);
    if (broadcast === undefined) return;
    this.#detach(broadcast);
    broadcast.finished?.();
  }

  clear(): void {
    for (const subject of [...this.#bySubject.keys()]) this.remove(subject);
  }

  /** Takes messages for one packet. They are not returned again until after {@link endRound}. */
  take({
    overhead,
    limit,
    maxMessages = Number.POSITIVE_INFINITY,
    newOnly = false,
  }: PacketBudget): Uint8Array[] {
    const taken: Broadcast[] = [];
    let left = limit;
    let misses = 0;
    search: for (const [transmits, broadcasts] of this.#tiers.entries())
      for (const broadcast of broadcasts.values()) {
        const isFull = left <= overhead || misses > maxMisses || taken.length >= maxMessages;
        if (isFull || (newOnly && transmits > 0)) break search;
        const cost = broadcast.message.length + overhead;
        if (cost > left) {
          misses++;
          continue;
        }
        left -= cost;
        taken.push(broadcast);
      }
    for (const broadcast of taken) this.#detach(broadcast);
    this.#takenInRound.push(...taken);
    return taken.map(({ message }) => message);
  }

  /** Ends a round and requeues the taken messages that have not yet reached `maxTransmits`. */
  endRound(maxTransmits: number): void {
    const finished: Broadcast[] = [];
    for (const broadcast of this.#takenInRound.splice(0)) {
      broadcast.transmits++;
      const isReplaced = this.#bySubject.has(broadcast.subject);
      if (broadcast.transmits >= maxTransmits || isReplaced) finished.push(broadcast);
      else this.#put(broadcast);
    }
    for (const broadcast of finished) broadcast.finished?.(); // last, because callbacks may add messages
  }

  /** Takes messages for one packet and ends the round. */
  takeRound(budget: PacketBudget, maxTransmits: number): Uint8Array[] {
    const messages = this.take(budget);
    this.endRound(maxTransmits);
    return messages;
  }

  #put(broadcast: Broadcast): void {
    const { subject, transmits } = broadcast;
    while (this.#tiers.length <= transmits) this.#tiers.push(new Map());
    this.#tiers[transmits]?.set(subject, broadcast);
    this.#bySubject.set(subject, broadcast);
  }

  #detach({ subject, transmits }: Broadcast): void {
    this.#tiers[transmits]?.delete(subject);
    this.#bySubject.delete(subject);
  }

  #dropOne(): void {
    const maxSent = this.#tiers.findLast(({ size }) => size > 0);
    const [subject] = maxSent?.keys() ?? [];
    if (subject !== undefined) this.remove(subject);
  }
}

/**
 * Returns the number of rounds needed for a message to reach nearly all of `nodes` nodes (memberlist:
 * util.go, retransmitLimit). `mult` is memberlist's `retransmitMult` setting.
 */
export function retransmitLimit(mult: number, nodes: number): number {
  return mult * Math.ceil(Math.log10(nodes + 1));
}
