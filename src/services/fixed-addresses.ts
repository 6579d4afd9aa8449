import type { ServiceSpec } from "../api/index.ts";
import { type IpAddress, parseAddress } from "../core/index.ts";

/** Returns the addresses that a service's only task has to have: on one network, or on all. Throws INVALID_ADDRESS. */
export function taskAddresses(
  { Networks }: Pick<ServiceSpec["Container"], "Networks">,
  network?: string,
): readonly IpAddress[] {
  return Networks.filter(({ Network }) => Network === (network ?? Network))
    .flatMap(({ IPv4Address, IPv6Address }) => [IPv4Address ?? [], IPv6Address ?? []].flat())
    .map(parseAddress);
}

/** Returns the VIPs that the user has chosen for a service. Throws INVALID_ADDRESS. */
export function fixedVips({ FixedVIPs = [] }: Pick<ServiceSpec, "FixedVIPs">): readonly IpAddress[] {
  return FixedVIPs.map(parseAddress);
}
