import {
  addressPart,
  containsPrefix,
  familyOf,
  type IpAddress,
  isLinkLocal,
  lengthOf,
  type Prefix,
} from "../core/index.ts";
import { inNetns, isKernelError, isOwnLink, wireguardLink } from "../kernel/index.ts";
import {
  MulticastSocket,
  NETLINK_ROUTE,
  type NetlinkMessage,
  NetlinkSocket,
  NLM_F_REPLACE,
  rtnetlink,
} from "../kernel/netlink/index.ts";

const { decodeAddress, decodeLink, decodeRoute, listLinks, listRules, listSiteRoutes, siteRoutesFilter } =
  rtnetlink;
const { RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE, RTNLGRP_LINK } = rtnetlink;
const {
  RT_SCOPE_LINK,
  RT_TABLE_MAIN,
  RTM_DELADDR,
  RTM_DELLINK,
  RTM_NEWROUTE,
  RTPROT_DHCP,
  RTPROT_KERNEL,
  RTPROT_RA,
} = rtnetlink;

type Route = rtnetlink.Route;
type Link = Pick<rtnetlink.Link, "name" | "group">;

/** A subnet that is directly on a link of the host. */
export interface HostSubnet {
  readonly subnet: Prefix;
  /** The link's name. */
  readonly link: string;
  /** True if the host has an address there, as on a LAN. False if somebody only set a route, as for a VPN. */
  readonly joined: boolean;
}

/** The numbers of the routing tables `main` and `local`. */
export const mainTable = RT_TABLE_MAIN;
export const localTable = 255;

/** A route of the host, in any table. The table `local` has a route for each of the host's own addresses. */
export interface HostRoute {
  readonly destination: Prefix;
  readonly table: number;
  /** The name of the outgoing link. Undefined if the route has none, or several. */
  readonly link: string | undefined;
  /** The routers. None if the destination is on the link. */
  readonly gateways: readonly IpAddress[];
}

/**
 * The shortest prefix of a subnet. No subnet is larger than 10.0.0.0/8. VPNs lead all traffic to themselves by shorter
 * routes, such as 0.0.0.0/1 and 128.0.0.0/1, which say as little about any address as a default route.
 */
const leastSubnetLength = 8;

/** Whether a route says something about the addresses of its destination, which a default route does not. */
export function isSpecific({ destination }: Pick<HostRoute, "destination">): boolean {
  return lengthOf(destination) >= leastSubnetLength;
}

/** The types of routes that say nothing about who has an address. */
const otherTypes: readonly Route["type"][] = ["broadcast", "anycast", "multicast", "throw"];

/** The protocols of the routes that follow from an address of the host, or that come with it. */
const addressProtocols = [RTPROT_KERNEL, RTPROT_RA, RTPROT_DHCP];

/**
 * Follows the host's routes in all tables, except those to weft's own networks and those of the Internet. It has no thread: each
 * read first handles the notifications that the kernel has queued meanwhile. They are complete, because the kernel
 * queues them before a change returns. So a read costs the same on a host with ten of weft's networks and with a
 * thousand, or with all routes of the Internet.
 */
export class RouteFollower {
  readonly #socket: NetlinkSocket;
  readonly #events: MulticastSocket;
  /** All links by their index. */
  readonly #links = new Map<number, Link>();
  /** The routes that count, by {@link keyOf}. */
  readonly #routes = new Map<string, Route>();
  #stale = true;

  private constructor(socket: NetlinkSocket, events: MulticastSocket) {
    this.#socket = socket;
    this.#events = events;
  }

  /** Begins to follow the routes of a namespace. Throws KernelError. */
  static open(netnsFd: number): RouteFollower {
    return inNetns(netnsFd, () => {
      const socket = NetlinkSocket.open(NETLINK_ROUTE);
      try {
        const groups = [RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE];
        const events = MulticastSocket.open(NETLINK_ROUTE, groups, siteRoutesFilter());
        return new RouteFollower(socket, events);
      } catch (error) {
        socket.close();
        throw error;
      }
    });
  }

  /** Returns the subnets on the host's links, except those of weft's networks. Throws KernelError. */
  subnets(): readonly HostSubnet[] {
    return this.#current()
      .filter(leadsToSubnet)
      .map(({ destination, link = 0, protocol = 0 }) => ({
        subnet: destination,
        link: this.#links.get(link)?.name ?? "",
        joined: addressProtocols.includes(protocol),
      }));
  }

  /** Returns the routes, also the default routes, and those that follow from the rules of policy routing. Throws KernelError. */
  routes(): readonly HostRoute[] {
    const routes = this.#current().map((route) => ({
      destination: route.destination,
      table: route.table ?? RT_TABLE_MAIN,
      link: this.#links.get(route.link ?? 0)?.name,
      gateways: gatewaysOf(route),
    }));
    return [...routes, ...listRules(this.#socket).flatMap((rule) => routeOfRule(rule, routes))];
  }

  close(): void {
    this.#events.close();
    this.#socket.close();
  }

  #current(): readonly Route[] {
    this.#readNotifications();
    if (this.#stale) this.#readRoutes();
    return [...this.#routes.values()];
  }

  #readNotifications(): void {
    for (let complete = false; !complete; ) {
      try {
        for (const message of this.#events.drain()) this.#handle(message);
        complete = true;
      } catch (error) {
        if (!isKernelError(error, "ENOBUFS")) throw error;
        this.#stale = true; // notifications were lost: take out the rest, then read all routes
      }
    }
  }

  #handle(message: NetlinkMessage): void {
    const link = decodeLink(message);
    const route = decodeRoute(message);
    if (link !== undefined) this.#handleLink(link, message.type === RTM_DELLINK);
    else if (message.type === RTM_DELADDR) {
      // Linux sends no notifications for the routes that it removes with a link's last address, nor before 6.6 for those that
      // it removes with their source address.
      const { address = "", link: index = 0 } = decodeAddress(message) ?? {};
      this.#doubt((one) => usesLink(one, index) || address.startsWith(`${one.preferredSource}/`));
    } else if (route !== undefined) this.#handleRoute(route, message);
  }

  #handleRoute(route: Route, { type, flags }: NetlinkMessage): void {
    if ((flags & NLM_F_REPLACE) !== 0) this.#dropReplaced(route);
    if (!this.#counts(route)) return;
    // The next hops of an IPv6 route come and go one by one.
    if (route.nextHops !== undefined && familyOf(route.destination) === 6) this.#stale = true;
    else if (type === RTM_NEWROUTE) this.#routes.set(keyOf(route), route);
    else if (!this.#routes.delete(keyOf(route))) this.#stale = true;
  }

  /** The kernel does not say which route was replaced. A routing daemon replaces often, and has one route for a destination. */
  #dropReplaced({ destination, table, priority }: Route): void {
    const [former, ...others] = [...this.#routes.values()].filter(
      (one) => one.destination === destination && one.table === table && one.priority === priority,
    );
    if (former === undefined) return;
    if (others.length === 0 && gatewaysOf(former).length > 0) this.#routes.delete(keyOf(former));
    else this.#stale = true;
  }

  #handleLink({ index, name, group, up }: rtnetlink.Link, isGone: boolean): void {
    const former = this.#links.get(index);
    if (isGone) this.#links.delete(index);
    else this.#links.set(index, { name, group });
    // The link's routes were left out while it was weft's.
    if (!isGone && former !== undefined && isOwnLink(former) && !isOwnLink({ group })) this.#stale = true;
    // IPv4 routes disappear when their link does or goes down, and the kernel sends no notifications for them.
    if (isGone || !up || isOwnLink({ group })) this.#doubt((route) => usesLink(route, index));
  }

  /** Marks the routes as stale if the kernel may have removed one, so that the next read lists them anew. */
  #doubt(mayBeGone: (route: Route) => boolean): void {
    this.#stale ||= [...this.#routes.values()].some(mayBeGone);
  }

  #readRoutes(): void {
    this.#links.clear();
    this.#routes.clear();
    for (const { index, name, group } of listLinks(this.#socket)) this.#links.set(index, { name, group });
    for (const route of listSiteRoutes(this.#socket))
      if (this.#counts(route)) this.#routes.set(keyOf(route), route);
    this.#stale = false;
  }

  /** A route on a link of weft counts only if a router follows, such as a container with a VPN. WireGuard's link leads to other hosts. */
  #counts(route: Route): boolean {
    if (otherTypes.includes(route.type) || isLinkLocal(addressPart(route.destination))) return false;
    if (route.link === undefined) return true;
    const link = this.#links.get(route.link);
    return (
      link !== undefined && (!isOwnLink(link) || link.name === wireguardLink || gatewaysOf(route).length > 0)
    );
  }
}

/** FIB_RULE_INVERT of include/uapi/linux/fib_rules.h: `ip rule add not …`. */
const invertedRule = 2;

/**
 * A rule such as `to 172.18.0.0/16 lookup 100` turns the default route of its table into a specific route. A rule for the table `main`
 * only exempts its destination from other rules.
 */
function routeOfRule(
  { to, table, flags = 0 }: rtnetlink.Rule,
  routes: readonly HostRoute[],
): readonly HostRoute[] {
  if (to === undefined || table === mainTable || (flags & invertedRule) !== 0) return [];
  const broader = routes.find(
    (route) => route.table === table && route.destination !== to && containsPrefix(route.destination, to),
  );
  return broader === undefined ? [] : [{ ...broader, destination: to }];
}

/** Whether the route leads to a subnet that is directly on a link. */
function leadsToSubnet(route: Route): boolean {
  const { destination, gateway, scope, protocol = 0, link, table } = route;
  if (link === undefined || table !== RT_TABLE_MAIN || gateway !== undefined || !isSpecific(route))
    return false;
  return familyOf(destination) === 4 ? scope === RT_SCOPE_LINK : addressProtocols.includes(protocol);
}

function gatewaysOf(route: Route): readonly IpAddress[] {
  return [route, ...(route.nextHops ?? [])].flatMap(({ gateway, via }) => gateway ?? via ?? []);
}

function usesLink(route: Route, index: number): boolean {
  return [route, ...(route.nextHops ?? [])].some(({ link }) => link === index);
}

/** Returns what tells the routes to one destination apart. */
function keyOf(route: Route): string {
  const { destination, table, link, priority, source, tos } = route;
  return [destination, table, link, priority, source, tos, ...gatewaysOf(route)].join(" ");
}
