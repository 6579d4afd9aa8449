import { addressPart, familyOf, minMtu } from "../../../core/index.ts";
import { type Identity, identityOf, linkIdentity, peerIdentitiesOf } from "../identities.ts";
import type { KernelObject } from "../objects.ts";

/** Linux's default link MTU, in bytes. */
const defaultMtu = 1500;

const linkSysctl = /^net\/ipv6\/conf\/(?!(?:all|default)\/)([^/]+)\/(\w+)$/;

/** Per-link IPv6 sysctls with nonzero defaults. */
const initialSettings: ReadonlyMap<string, string> = new Map([
  ["accept_ra", "1"],
  ["autoconf", "1"],
  ["ra_defrtr_metric", "1024"],
]);

/** Returns the default value of a per-link IPv6 sysctl, or undefined for any other sysctl. */
export function initialSetting(key: string): string | undefined {
  const name = linkSysctl.exec(key)?.[2];
  return name === undefined ? undefined : (initialSettings.get(name) ?? "0");
}

/** Returns the link that an IPv6 sysctl, address, neighbor or route is on, otherwise undefined. */
export function ipv6LinkOf(object: KernelObject): Identity | undefined {
  switch (object.kind) {
    case "sysctl": {
      const link = linkSysctl.exec(object.key)?.[1];
      return link === undefined ? undefined : linkIdentity(object.netns, link);
    }
    case "address":
      return familyOf(addressPart(object.address)) === 6
        ? linkIdentity(object.netns, object.link)
        : undefined;
    case "neighbor":
      return familyOf(object.address) === 6 ? linkIdentity(object.netns, object.link) : undefined;
    case "route":
      return familyOf(object.destination) === 6 ? linkIdentity(object.netns, object.link) : undefined;
    default:
      return undefined;
  }
}

/**
 * Returns the link and its veth peer, if any, when the MTU is below the IPv6 minimum. Linux disables IPv6 on
 * such links and removes their IPv6 addresses, routes and settings. Raising the MTU re-enables IPv6 with
 * default settings. See addrconf_notify() in net/ipv6/addrconf.c.
 */
export function linksWithoutIpv6(object: KernelObject): readonly Identity[] {
  if (object.kind !== "link" || (object.mtu ?? defaultMtu) >= minMtu.ipv6) return [];
  return [identityOf(object), ...peerIdentitiesOf(object)];
}
