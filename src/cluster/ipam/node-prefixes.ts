import {
  addressPart,
  isWeftError,
  lengthOf,
  overlaps,
  type Prefix,
  prefixOf,
  WeftError,
} from "../../core/index.ts";
import { addressPrefix, type UsedPrefixes } from "../../linux/facts/index.ts";
import type { AddressPool } from "../../network/ipam/index.ts";
import type { NodeRecord } from "../records/records.ts";

/** Returns the prefixes a node reports as in use, plus its advertised and VTEP addresses. */
export function usedBy({
  subnets,
  used = { taken: subnets, routed: [] },
  address,
  vtep,
}: NodeRecord): UsedPrefixes {
  return { taken: [...used.taken, addressPrefix(address), addressPrefix(vtep)], routed: used.routed };
}

/**
 * Calls `allocate` to pick a subnet from `pools` that avoids the prefixes in use on nodes. Throws
 * POOLS_EXHAUSTED.
 *
 * A malicious worker must not be able to block network creation. If no subnet is free and workers' prefixes
 * cover more than half of the pools, the workers that cover the most are ignored. `weft doctor` reports any
 * real overlap that results.
 */
export function avoidNodePrefixes<T>(
  nodes: readonly NodeRecord[],
  pools: readonly AddressPool[],
  allocate: (used: UsedPrefixes) => T,
): T {
  const managers = nodes.filter(({ role }) => role === "manager");
  const workers = nodes
    .filter(({ role }) => role !== "manager")
    .map((node) => ({ node, blocked: blockedShare([node], pools) }))
    .sort((a, b) => b.blocked - a.blocked)
    .map(({ node }) => node);
  for (let skipped = 0; ; skipped = skipped * 2 || 1) {
    const trusted = [...managers, ...workers.slice(skipped)];
    try {
      return allocate(usedByAll(trusted));
    } catch (cause) {
      if (!isWeftError(cause, "POOLS_EXHAUSTED")) throw cause;
      if (blockedShare(workers.slice(skipped), pools) <= 0.5) throw exhausted(trusted, pools, cause);
    }
  }
}

function usedByAll(nodes: readonly NodeRecord[]): UsedPrefixes {
  const all = nodes.map(usedBy);
  return {
    taken: [...new Set(all.flatMap(({ taken }) => taken))],
    routed: [...new Set(all.flatMap(({ routed }) => routed))],
  };
}

/** Returns the fraction of pool subnets that `nodes` block. Nested prefixes are double-counted. */
function blockedShare(nodes: readonly NodeRecord[], pools: readonly AddressPool[]): number {
  const { taken, routed } = usedByAll(nodes);
  let [blocked, all] = [0, 0];
  for (const { base, size } of pools) {
    const subnetsIn = (prefix: Prefix) => 2 ** (size - Math.max(lengthOf(prefix), lengthOf(base)));
    // Ignore routes broader than the pool's subnet size, because a new subnet may be nested inside them.
    const blocks = [...taken, ...routed.filter((one) => lengthOf(one) >= size)]
      .filter((one) => overlaps(one, base))
      .map((one) => prefixOf(addressPart(one), Math.min(lengthOf(one), size)));
    for (const block of new Set(blocks)) blocked += subnetsIn(block);
    all += subnetsIn(base);
  }
  return blocked / all;
}

/** Builds the POOLS_EXHAUSTED error, naming the node with the largest conflicting prefix. */
function exhausted(nodes: readonly NodeRecord[], pools: readonly AddressPool[], cause: WeftError): WeftError {
  const [largest] = nodes
    .flatMap((node) => {
      const { taken, routed } = usedBy(node);
      return [...taken, ...routed].map((prefix) => ({ node, prefix }));
    })
    .filter(({ prefix }) => pools.some(({ base }) => overlaps(base, prefix)))
    .sort((a, b) => lengthOf(a.prefix) - lengthOf(b.prefix));
  const why =
    largest === undefined
      ? ""
      : ` (they overlap ${largest.prefix}, which is in use on node ${largest.node.hostname})`;
  return new WeftError(
    "POOLS_EXHAUSTED",
    `no free subnets in the cluster's address pools${why}. Specify a subnet or configure different pools`,
    { cause },
  );
}
