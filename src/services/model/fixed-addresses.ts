import type { ServiceSpec } from "../../api/index.ts";
import { type IpAddress, parseAddress } from "../../core/index.ts";

/** Returns a container spec's static IPs, optionally for one network. Throws INVALID_ADDRESS. */
export function taskAddresses(
  { Networks }: Pick<ServiceSpec["Container"], "Networks">,
  network?: string,
): readonly IpAddress[] {
  return Networks.filter(({ Network }) => Network === (network ?? Network))
    .flatMap(({ IPv4Address, IPv6Address }) => [IPv4Address ?? [], IPv6Address ?? []].flat())
    .map(parseAddress);
}

/** Returns a service's user-specified VIPs. Throws INVALID_ADDRESS. */
export function fixedVips({ FixedVIPs = [] }: Pick<ServiceSpec, "FixedVIPs">): readonly IpAddress[] {
  return FixedVIPs.map(parseAddress);
}

/** Returns the static addresses of a service and of its task. Throws INVALID_ADDRESS. */
export function staticAddresses(spec: ServiceSpec): readonly IpAddress[] {
  return [...fixedVips(spec), ...taskAddresses(spec.Container)];
}
