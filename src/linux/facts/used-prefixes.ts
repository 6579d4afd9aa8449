import {
  addressPart,
  bitsOf,
  familyOf,
  type IpAddress,
  isLinkLocal,
  isLoopback,
  type Prefix,
  parseAddress,
  prefixOf,
} from "../../core/index.ts";
import type { HostFacts } from "./host-facts.ts";
import { parseResolvConf } from "./resolv-conf.ts";
import { isSpecific, localTable } from "./route-tracker.ts";

/** Prefixes that would become unreachable from the host if a new network overlapped them. */
export interface UsedPrefixes {
  /** The host's addresses, their subnets, and its gateways and name servers. */
  readonly taken: readonly Prefix[];
  /**
   * Destinations of non-default routes that aren't in `taken`. These ranges may be mostly unused, since VPNs
   * often route the entire private address space.
   */
  readonly routed: readonly Prefix[];
}

/**
 * Returns the prefixes that a new subnet must avoid on this host. `others` lists additional addresses that
 * must stay reachable.
 */
export function usedPrefixes(
  facts: Pick<HostFacts, "hostSubnets" | "hostRoutes" | "resolvConf">,
  others: readonly IpAddress[],
): UsedPrefixes {
  const routes = facts.hostRoutes();
  const specific = routes.filter(isSpecific);
  const machines = [
    ...others,
    ...parseResolvConf(facts.resolvConf()).nameservers.map(({ address }) => address),
    ...routes.flatMap(({ gateways }) => gateways),
  ];
  const taken = new Set([
    ...facts.hostSubnets().flatMap(({ subnet, joined }) => (joined ? [subnet] : [])),
    ...specific.flatMap(({ destination, table }) => (table === localTable ? [destination] : [])),
    ...machines.map(addressPrefix),
  ]);
  const routed = new Set(specific.map(({ destination }) => destination).filter((one) => !taken.has(one)));
  return { taken: [...taken].filter(canBeShadowed), routed: [...routed].filter(canBeShadowed) };
}

/** Returns the /32 or /128 prefix for an address, treating IPv4-mapped addresses as IPv4. */
export function addressPrefix(machine: IpAddress): Prefix {
  const address = unmapped(machine);
  return prefixOf(address, bitsOf(familyOf(address)));
}

/** Converts ::ffff:a.b.c.d to the IPv4 address it represents (RFC 4291 §2.5.5.2). */
function unmapped(address: IpAddress): IpAddress {
  return parseAddress(address.replace(/^::ffff:(?=.*\.)/, ""));
}

/** Whether an overlapping network could make the prefix unreachable. */
function canBeShadowed(prefix: Prefix): boolean {
  return !isLoopback(addressPart(prefix)) && !isLinkLocal(addressPart(prefix));
}
