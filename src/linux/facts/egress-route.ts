import type { Family, IpAddress } from "../../core/index.ts";
import { isOwnLink } from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";
import { type HostLink, readHostLink } from "./host-link.ts";

const { getLink, listAddresses, listLinks, routeMtuTo, routeTo } = rtnetlink;

/** The host's route to the Internet. */
export interface EgressRoute {
  readonly link: HostLink;
  /** Next hop. Absent if the default route has no gateway, as on a tunnel. */
  readonly gateway?: IpAddress | undefined;
  /** Source address of outgoing packets. */
  readonly source?: IpAddress | undefined;
  /** The route's own MTU in bytes, as set by some DHCP clients and by router advertisements. */
  readonly mtu?: number | undefined;
}

/** Public addresses (a.root-servers.net) for looking up the default route. No packets are sent. */
const probeTargets = { 4: "198.41.0.4", 6: "2001:503:ba3e::2:30" } as Readonly<Record<Family, IpAddress>>; // both are valid

/** Looks up the route to the Internet. Returns undefined if there is none. Throws KernelError. */
export function readEgressRoute(socket: NetlinkSocket, family: Family): EgressRoute | undefined {
  const route = routeTo(socket, probeTargets[family]);
  const name = route?.link === undefined ? undefined : getLink(socket, route.link)?.name;
  const link = name === undefined ? undefined : readHostLink(socket, name);
  if (link === undefined) return undefined;
  const mtu = routeMtuTo(socket, probeTargets[family]);
  return { link, gateway: route?.gateway ?? route?.via, source: route?.preferredSource, mtu };
}

/** Returns the MTU of a route to the Internet. Ignores routes over weft's links, whose MTU depends on this. */
export function egressMtuOf(route: EgressRoute | undefined): number | undefined {
  return route === undefined || route.link.ours ? undefined : Math.min(route.link.mtu, route.mtu ?? Infinity);
}

/** Returns the outgoing interface for an address, or undefined if unroutable. Throws KernelError. */
export function readLinkTo(socket: NetlinkSocket, address: IpAddress): string | undefined {
  const link = routeTo(socket, address)?.link;
  return link === undefined ? undefined : getLink(socket, link)?.name;
}

/**
 * Returns the non-weft links that are down but have an IPv4 address. IPv6 isn't checked because the kernel
 * removes IPv6 addresses when a link goes down. Throws KernelError.
 */
export function readDownLinks(socket: NetlinkSocket): readonly string[] {
  const withAddress = new Set(listAddresses(socket, { family: 4 }).map(({ link }) => link));
  const links = listLinks(socket).filter(
    (link) => !link.up && withAddress.has(link.index) && !isOwnLink(link),
  );
  return links.map(({ name }) => name);
}
