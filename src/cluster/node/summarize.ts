import {
  addressPart,
  bitsOf,
  comparePrefixes,
  containsPrefix,
  familyOf,
  lengthOf,
  type Prefix,
  prefixOf,
} from "../../core/index.ts";

/** Merges prefixes into supernets until at most `max` (>= 2) remain. The result is sorted. */
export function summarize(prefixes: readonly Prefix[], max: number): Prefix[] {
  let summary = new Set(prefixes);
  for (let maxLength = 31; summary.size > max; maxLength--) {
    const widen = (prefix: Prefix) => {
      const limit = (maxLength * bitsOf(familyOf(prefix))) / 32;
      return lengthOf(prefix) > limit ? prefixOf(addressPart(prefix), limit) : prefix;
    };
    summary = new Set(Array.from(summary, widen));
  }
  return [...summary].sort();
}

/** Drops nested prefixes, so the result is stable when addresses change within a subnet. */
export function withoutNested(prefixes: readonly Prefix[]): readonly Prefix[] {
  const outer: Prefix[] = [];
  // A prefix sorts directly before those that it contains.
  for (const prefix of prefixes.toSorted(comparePrefixes)) {
    const last = outer.at(-1);
    if (last === undefined || !containsPrefix(last, prefix)) outer.push(prefix);
  }
  return outer;
}
