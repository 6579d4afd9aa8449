import assert from "node:assert/strict";
import { type Id, newId, type Random } from "../../../../src/core/index.ts";
import { seededRandom } from "../../../network/cnm/deterministic.ts";

/** Makes the simulation's random choices, using a seeded generator that the nodes don't share. */
export class Dice {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = seededRandom(`schedule ${seed}`);
  }

  /** Returns an integer from `min` to `max`, inclusive. */
  between(min: number, max: number): number {
    return min + (Buffer.from(this.#random.bytes(4)).readUInt32BE() % (max - min + 1));
  }

  /** Returns true with probability 1/`count`. */
  oneIn(count: number): boolean {
    return this.between(1, count) === 1;
  }

  /** Returns a random item, or undefined if the list is empty. */
  any<T>(items: readonly T[]): T | undefined {
    return items[this.between(0, Math.max(0, items.length - 1))];
  }

  /** Returns a random item. Throws if the list is empty. */
  pick<T>(items: readonly T[]): T {
    return this.any(items) ?? assert.fail("cannot pick from an empty list");
  }

  id(): Id {
    return newId(this.#random);
  }
}
