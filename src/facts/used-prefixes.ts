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
} from "../core/index.ts";
import type { HostFacts } from "./host-facts.ts";
import { parseResolvConf } from "./resolv-conf.ts";
import { isSpecific, localTable } from "./route-follower.ts";

/** The addresses that a host could no longer reach if a network had them. */
export interface UsedPrefixes {
  /** The host's own addresses and their subnets, its routers, and its name servers. */
  readonly taken: readonly Prefix[];
  /** The destinations of its other specific routes. Not all of a destination may be in use: a VPN often claims all private addresses. */
  readonly routed: readonly Prefix[];
}

/** Returns what the subnet of a new network has to avoid on this host. `others` are further machines that it has to reach. */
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
  return { taken: [...taken].filter(canBeHidden), routed: [...routed].filter(canBeHidden) };
}

/** Returns the prefix that has only the address by which a host reaches this machine. */
export function addressPrefix(machine: IpAddress): Prefix {
  const address = unmapped(machine);
  return prefixOf(address, bitsOf(familyOf(address)));
}

/** A host reaches ::ffff:a.b.c.d by IPv4 (RFC 4291 §2.5.5.2). */
function unmapped(address: IpAddress): IpAddress {
  return parseAddress(address.replace(/^::ffff:(?=.*\.)/, ""));
}

/** No network hides a loopback or link-local address. */
function canBeHidden(prefix: Prefix): boolean {
  return !isLoopback(addressPart(prefix)) && !isLinkLocal(addressPart(prefix));
}
