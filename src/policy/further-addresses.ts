import {
  addressPart,
  contains,
  type Id,
  type IpAddress,
  messageOf,
  type Prefix,
  type PrefixRange,
  rangeOf,
  sizeOf,
  WeftError,
} from "../core/index.ts";
import { merged, parseBlock, without } from "./ranges.ts";
import type { PolicyScene } from "./scene.ts";

/** The label by which the operator lets a container use more addresses than weft has given it. It is a label, because all engines have those. */
export const allowedAddressesLabel = "weft.allowed-addresses";

/** Reads the label's subnets and addresses, which have commas between them. Throws INVALID_OPTION. */
export function furtherAddresses(labels: Readonly<Record<string, string>>): readonly Prefix[] {
  try {
    return labels[allowedAddressesLabel]?.split(",").map((text) => parseBlock(text.trim())) ?? [];
  } catch (cause) {
    throw new WeftError("INVALID_OPTION", `invalid label ${allowedAddressesLabel}: ${messageOf(cause)}`, {
      cause,
    });
  }
}

/** The further addresses that a container may use. The `floating` ones are among the `ranges`. */
export interface UsableAddresses {
  readonly ranges: readonly PrefixRange[];
  readonly floating: readonly IpAddress[];
}

/**
 * Returns what each container may use of its further addresses. No subnet gives it a part of its own network. But it can have single
 * addresses of the network that no endpoint has. Such a floating address counts as an address of the first container that may use it.
 */
export function usableAddresses({ endpoints, subnets }: PolicyScene): ReadonlyMap<Id, UsableAddresses> {
  const found = new Map<Id, UsableAddresses>();
  const asking = endpoints.filter(({ further }) => further.length > 0);
  const given = new Set(asking.length === 0 ? [] : endpoints.flatMap(({ addresses }) => addresses));
  const counted = new Set<IpAddress>();
  for (const { id, further } of asking) {
    const isFree = (address: IpAddress) =>
      !given.has(address) && subnets.some((subnet) => contains(subnet, address));
    const singles = further.filter((prefix) => sizeOf(prefix) === 1n && isFree(addressPart(prefix)));
    const floating = [...new Set(singles.map(addressPart))].filter((address) => !counted.has(address));
    for (const address of floating) counted.add(address);
    found.set(id, {
      ranges: merged([...without(further.map(rangeOf), subnets.map(rangeOf)), ...singles.map(rangeOf)]),
      floating,
    });
  }
  return found;
}
