import { minMtu, WeftError } from "../../core/index.ts";
import type { KernelObject, NetnsRef } from "../../linux/kernel/index.ts";

/**
 * Returns a link's IPv6 sysctls. With IPv6 enabled, router advertisements are ignored because any sandbox
 * could send them (CVE-2020-13401). With IPv6 disabled, the link doesn't even get a link-local address. An
 * undefined `mtu` means the kernel default.
 */
export function ipv6Sysctls(
  netns: NetnsRef,
  link: string,
  ipv6: boolean,
  mtu: number | undefined,
): KernelObject[] {
  if (ipv6) return [ipv6Sysctl(netns, link, "disable_ipv6", "0"), ipv6Sysctl(netns, link, "accept_ra", "0")];
  return belowIpv6Mtu(mtu) ? [] : [ipv6Sysctl(netns, link, "disable_ipv6", "1")];
}

/**
 * Whether `mtu` is below the IPv6 minimum. Linux then removes IPv6 and its sysctls from the link
 * (addrconf_notify in net/ipv6/addrconf.c), and re-enables it with default settings once the MTU is raised.
 */
export function belowIpv6Mtu(mtu: number | undefined): boolean {
  return mtu !== undefined && mtu < minMtu.ipv6;
}

/**
 * Returns the IPv6 sysctls for a link on a physical segment, where the sandbox learns its default route from
 * router advertisements. If the kernel supports ra_defrtr_metric (`hasRaMetric`), weft's own default route
 * takes priority. SLAAC is disabled, so addresses come only from IPAM.
 */
export function advertisedSysctls(netns: NetnsRef, link: string, hasRaMetric: boolean): KernelObject[] {
  return [
    ipv6Sysctl(netns, link, "disable_ipv6", "0"),
    ipv6Sysctl(netns, link, "accept_ra", "1"),
    ipv6Sysctl(netns, link, "autoconf", "0"),
    ...(hasRaMetric ? [ipv6Sysctl(netns, link, "ra_defrtr_metric", advertisedMetric)] : []),
  ];
}

/** Higher than the default metric of 1024, so advertised routes have lower priority. */
const advertisedMetric = "2048";

/** Enables IPv6 on a link that the host also uses, leaving its accept_ra setting alone. */
export function enableIpv6Sysctl(netns: NetnsRef, link: string): KernelObject {
  return ipv6Sysctl(netns, link, "disable_ipv6", "0");
}

function ipv6Sysctl(netns: NetnsRef, link: string, name: string, value: string): KernelObject {
  return { kind: "sysctl", netns, key: `net/ipv6/conf/${link}/${name}`, value, link };
}

/** Throws FEATURE_MISSING if the network needs IPv6 and the kernel has it disabled. */
export function checkIpv6Support({ ipv6 }: { readonly ipv6: boolean }, available: boolean): void {
  if (!ipv6 || available) return;
  throw new WeftError(
    "FEATURE_MISSING",
    "IPv6 is not enabled in this kernel. Boot without ipv6.disable=1, or create the network without IPv6",
  );
}
