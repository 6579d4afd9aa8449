import { groupBy } from "../../core/index.ts";
import type { PeerGroup } from "./grants.ts";
import { type LabelDigests, selects, split } from "./labels.ts";

/** How many low bits of a peer group number identify the group. The rest identify the network. */
const numberBits = 22;
/** Maximum number of networks with policies per host. */
export const maxNetworks = 2 ** (32 - numberBits) - 1;

/** Numbers a network's peer groups by hashing their keys, so numbers survive edits and restarts. */
export class NumberedGroups {
  readonly #first: number;
  readonly #numbers = new Map<string, number>();
  readonly #groups = new Map<number, PeerGroup>();

  constructor(network: number) {
    this.#first = network * 2 ** numberBits;
  }

  numberOf(group: PeerGroup): number {
    const known = this.#numbers.get(group.key);
    if (known !== undefined) return known;
    let number = group.hash;
    while (this.#groups.has(this.#first + (number % 2 ** numberBits))) number++;
    number = this.#first + (number % 2 ** numberBits);
    this.#numbers.set(group.key, number);
    this.#groups.set(number, group);
    return number;
  }

  all(): Iterable<readonly [number, PeerGroup]> {
    return this.#groups;
  }

  /** Builds an index for finding a container's group numbers without scanning every group. */
  byLabels(): (labels: LabelDigests | undefined) => readonly number[] {
    const entries = [...this.#groups].flatMap(([number, { selectors }]) =>
      selectors.map((selector) => [selector, number] as const),
    );
    const byFirstDigest = groupBy(entries, ([selector]) => split(selector)[0] ?? "");
    return (labels) => {
      const candidates = ["", ...split(labels ?? "")].flatMap((digest) => byFirstDigest.get(digest) ?? []);
      return [
        ...new Set(candidates.filter(([selector]) => selects(selector, labels)).map(([, number]) => number)),
      ];
    };
  }
}
