import assert from "node:assert/strict";
import { type Id, newId, type Random } from "../../../../src/core/index.ts";
import { seededRandom } from "../../../cnm/deterministic.ts";

/** The choices of a schedule. They have their own source, so they do not depend on how many random numbers the nodes use. */
export class Dice {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = seededRandom(`schedule ${seed}`);
  }

  /** Returns a whole number from `least` to `most`. */
  between(least: number, most: number): number {
    return least + (Buffer.from(this.#random.bytes(4)).readUInt32BE() % (most - least + 1));
  }

  /** Returns true once in `count` times. */
  oneIn(count: number): boolean {
    return this.between(1, count) === 1;
  }

  /** Returns one of the items, or undefined if there is none. */
  any<T>(items: readonly T[]): T | undefined {
    return items[this.between(0, Math.max(0, items.length - 1))];
  }

  /** Returns one of the items, of which there has to be one. */
  pick<T>(items: readonly T[]): T {
    return this.any(items) ?? assert.fail("there is nothing to choose from");
  }

  id(): Id {
    return newId(this.#random);
  }
}
