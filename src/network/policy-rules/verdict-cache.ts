// Once policies have allowed an established connection, its conntrack mark is set to the current generation,
// and its later packets skip the policy rules. Three things keep a stale verdict from being used:
//
// - The transaction that changes a policy set also deletes the two cache rules.
// - Before a generation is reused, it is cleared from the connections that have been idle since its last use.
// - The generation is a constant in the rules. A packet sees only one version of the rules, so it can't be
//   evaluated with the old sets and then get the new generation.

import { allowedMark, type CacheVerdictsEffect } from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";

const { ct, goTo, match, meta, rule, setConnectionMark, setMeta, withBits } = nftables;

const generations = 16;
/**
 * Bits 20 to 23 hold the generation, and bit 31 sets the mark apart from other software's. weft's packet marks
 * use none of these bits, in case a rule copies one mark to the other.
 */
const markOf = (generation: number) => 0x8000_0000 + (generation << 20);
const ownMarks = Array.from({ length: generations }, (_, generation) => markOf(generation));

/** Returns the effect that turns on the cache for the `nth` time, counting from 0. */
export function cacheVerdicts(nth: number): CacheVerdictsEffect {
  const mark = markOf(nth % generations);
  const isEstablished = match(ct("state"), "has", "established");
  // Other software may compare its own marks exactly, so don't add bits to them.
  const hasNoForeignMark = match(ct("mark"), "==", [0, ...ownMarks]);
  return {
    effect: "cache-verdicts",
    mark,
    read: rule("inet", [
      match(ct("mark"), "==", mark),
      isEstablished,
      setMeta("mark", withBits(meta("mark"), allowedMark)),
      goTo("forward-established"),
    ]),
    write: rule("inet", [isEstablished, hasNoForeignMark, setConnectionMark(mark)]),
  };
}
