import type { Random } from "../../../core/index.ts";
import { randomBelow, sample } from "../random.ts";
import { isGone, type MemberRecord } from "./member-record.ts";

/** All known nodes and the order in which they are probed. Dead nodes stay in the table for a while. */
export class MemberTable {
  readonly #random: Random;
  readonly #records = new Map<string, MemberRecord>();
  /**
   * All names in random order. New nodes get a random position: at the end, each would wait a whole round for its first
   * probe.
   */
  #probeOrder: string[] = [];
  #living: readonly MemberRecord[] | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Number of known nodes, dead ones included, as memberlist's formulas need it. */
  get size(): number {
    return this.#records.size;
  }

  get(name: string): MemberRecord | undefined {
    return this.#records.get(name);
  }

  all(): Iterable<MemberRecord> {
    return this.#records.values();
  }

  /** Returns the members that are alive or suspect. */
  living(): readonly MemberRecord[] {
    this.#living ??= [...this.#records.values()].filter((member) => !isGone(member));
    return this.#living;
  }

  /** Returns the node at a position of the probe order, or undefined past the end. */
  at(index: number): MemberRecord | undefined {
    const name = this.#probeOrder[index];
    return name === undefined ? undefined : this.#records.get(name);
  }

  put(record: MemberRecord): void {
    this.#living = undefined;
    if (!this.#records.has(record.name)) {
      const order = this.#probeOrder;
      const at = randomBelow(this.#random, order.length + 1);
      order.push(order[at] ?? record.name);
      order[at] = record.name;
    }
    this.#records.set(record.name, record);
  }

  /** Starts a new round of probes: removes gone nodes for which `isExpired` returns true, and shuffles the order. */
  startRound(isExpired: (record: MemberRecord) => boolean): void {
    for (const [name, record] of this.#records)
      if (isGone(record) && isExpired(record)) this.#records.delete(name);
    this.#probeOrder = sample(this.#random, this.#records.keys(), this.#records.size);
  }

  /**
   * Returns up to `count` random nodes for which `isFit` returns true. In a large table it draws samples, so it may
   * find fewer nodes than there are. It searches a table of up to 3 * `count` nodes completely, because unlucky draws
   * could exclude a node for long (memberlist: util.go, kRandomNodes).
   */
  pick(count: number, isFit: (record: MemberRecord) => boolean): readonly MemberRecord[] {
    const size = this.#probeOrder.length;
    if (size <= 3 * count) return sample(this.#random, [...this.#records.values()].filter(isFit), count);
    const picked: MemberRecord[] = [];
    for (let draw = 0; draw < 3 * size && picked.length < count; draw++) {
      const member = this.at(randomBelow(this.#random, size));
      if (member !== undefined && !picked.includes(member) && isFit(member)) picked.push(member);
    }
    return picked;
  }
}
