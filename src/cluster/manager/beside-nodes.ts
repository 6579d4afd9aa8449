import {
  addressPart,
  isWeftError,
  lengthOf,
  overlaps,
  type Prefix,
  prefixOf,
  WeftError,
} from "../../core/index.ts";
import { addressPrefix, type UsedPrefixes } from "../../facts/index.ts";
import type { AddressPool } from "../../ipam/index.ts";
import type { NodeRecord } from "./records.ts";

/** Returns what a node has said that it uses, with the addresses at which the others reach it. */
export function usedBy({
  subnets,
  used = { taken: subnets, routed: [] },
  address,
  vtep,
}: NodeRecord): UsedPrefixes {
  return { taken: [...used.taken, addressPrefix(address), addressPrefix(vtep)], routed: used.routed };
}

/**
 * Returns the result of `allocate`, which chooses a subnet of `pools` beside what the nodes use. Workers must not prevent networks by
 * lying. So if nothing is left and they block more than half of the pools, those that block the most are passed over. `weft doctor`
 * then names the overlap on an honest one. Throws POOLS_EXHAUSTED.
 */
export function besideNodes<T>(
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
  for (let passed = 0; ; passed = passed * 2 || 1) {
    const believed = [...managers, ...workers.slice(passed)];
    try {
      return allocate(usedByAll(believed));
    } catch (cause) {
      if (!isWeftError(cause, "POOLS_EXHAUSTED")) throw cause;
      if (blockedShare(workers.slice(passed), pools) <= 0.5) throw exhausted(believed, pools, cause);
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

/** Returns the share of the pools' subnets that the nodes block. A subnet counts twice if nested prefixes block it. */
function blockedShare(nodes: readonly NodeRecord[], pools: readonly AddressPool[]): number {
  const { taken, routed } = usedByAll(nodes);
  let [blocked, all] = [0, 0];
  for (const { base, size } of pools) {
    const subnetsIn = (prefix: Prefix) => 2 ** (size - Math.max(lengthOf(prefix), lengthOf(base)));
    // A broader route blocks nothing, because a subnet may be a part of it.
    const blocks = [...taken, ...routed.filter((one) => lengthOf(one) >= size)]
      .filter((one) => overlaps(one, base))
      .map((one) => prefixOf(addressPart(one), Math.min(lengthOf(one), size)));
    for (const block of new Set(blocks)) blocked += subnetsIn(block);
    all += subnetsIn(base);
  }
  return blocked / all;
}

/** Names the node with the largest prefix in the way. */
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
      : `, also because node ${largest.node.hostname} is connected to ${largest.prefix}`;
  return new WeftError(
    "POOLS_EXHAUSTED",
    `the cluster's address pools have no free subnet${why}: choose a subnet, or give the cluster other pools`,
    { cause },
  );
}
