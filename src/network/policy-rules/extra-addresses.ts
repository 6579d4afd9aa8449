import {
  addressPart,
  contains,
  type Id,
  type IpAddress,
  messageOf,
  type Prefix,
  type PrefixRange,
  parseBlock,
  rangeOf,
  sizeOf,
  WeftError,
} from "../../core/index.ts";
import type { PolicyInput } from "./plan-input.ts";
import { merged, without } from "./ranges.ts";

/**
 * Label that lets a container use addresses beyond those weft assigned to it. This is a label because every
 * container engine supports labels.
 */
export const allowedAddressesLabel = "weft.allowed-addresses";

/** Parses the label's comma-separated list of subnets and addresses. Throws INVALID_OPTION. */
export function extraAddresses(labels: Readonly<Record<string, string>>): readonly Prefix[] {
  try {
    return labels[allowedAddressesLabel]?.split(",").map((text) => parseBlock(text.trim())) ?? [];
  } catch (cause) {
    throw new WeftError("INVALID_OPTION", `invalid label ${allowedAddressesLabel}: ${messageOf(cause)}`, {
      cause,
    });
  }
}

/** The extra addresses that a container may use. `floating` is a subset of `ranges`. */
export interface UsableAddresses {
  readonly ranges: readonly PrefixRange[];
  readonly floating: readonly IpAddress[];
}

/**
 * Computes the extra addresses that each container may use, based on its `weft.allowed-addresses` label. An
 * address in one of the network's own subnets (a floating IP) must be unassigned and listed individually. If
 * several containers list the same floating IP, it is attributed to the first.
 */
export function usableAddresses({ endpoints, subnets }: PolicyInput): ReadonlyMap<Id, UsableAddresses> {
  const found = new Map<Id, UsableAddresses>();
  const requesting = endpoints.filter(({ extra }) => extra.length > 0);
  const assigned = new Set(requesting.length === 0 ? [] : endpoints.flatMap(({ addresses }) => addresses));
  const counted = new Set<IpAddress>();
  for (const { id, extra } of requesting) {
    const isFree = (address: IpAddress) =>
      !assigned.has(address) && subnets.some((subnet) => contains(subnet, address));
    const singles = extra.filter((prefix) => sizeOf(prefix) === 1n && isFree(addressPart(prefix)));
    const floating = [...new Set(singles.map(addressPart))].filter((address) => !counted.has(address));
    for (const address of floating) counted.add(address);
    found.set(id, {
      ranges: merged([...without(extra.map(rangeOf), subnets.map(rangeOf)), ...singles.map(rangeOf)]),
      floating,
    });
  }
  return found;
}
