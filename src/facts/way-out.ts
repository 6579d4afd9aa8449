import type { Family, IpAddress } from "../core/index.ts";
import { isOwnLink } from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";
import { type HostLink, readHostLink } from "./host-link.ts";

const { getLink, listAddresses, listLinks, routeTo } = rtnetlink;

/** How packets of the host leave for the Internet. */
export interface WayOut {
  readonly link: HostLink;
  /** The router. Absent if the whole Internet is said to be on the link, as for a tunnel. */
  readonly gateway?: IpAddress | undefined;
  /** The host's own address in these packets. */
  readonly source?: IpAddress | undefined;
}

/** The addresses of a.root-servers.net, which stand for the Internet: nobody has a route for them alone. */
const outside = { 4: "198.41.0.4", 6: "2001:503:ba3e::2:30" } as Readonly<Record<Family, IpAddress>>; // both are valid

/** Asks the kernel how packets leave for the Internet. Returns undefined if there is no way. Throws KernelError. */
export function readWayOut(socket: NetlinkSocket, family: Family): WayOut | undefined {
  const route = routeTo(socket, outside[family]);
  const name = route?.link === undefined ? undefined : getLink(socket, route.link)?.name;
  const link = name === undefined ? undefined : readHostLink(socket, name);
  if (link === undefined) return undefined;
  return { link, gateway: route?.gateway ?? route?.via, source: route?.preferredSource };
}

/** Asks the kernel by which link it would send a packet. Returns undefined if it cannot send one. Throws KernelError. */
export function readLinkTo(socket: NetlinkSocket, address: IpAddress): string | undefined {
  const link = routeTo(socket, address)?.link;
  return link === undefined ? undefined : getLink(socket, link)?.name;
}

/**
 * Returns the links of others that have an IPv4 address and are down. The kernel removes IPv6 addresses when a link goes
 * down. Throws KernelError.
 */
export function readDownLinks(socket: NetlinkSocket): readonly string[] {
  const withAddress = new Set(listAddresses(socket, { family: 4 }).map(({ link }) => link));
  const links = listLinks(socket).filter(
    (link) => !link.up && withAddress.has(link.index) && !isOwnLink(link),
  );
  return links.map(({ name }) => name);
}
