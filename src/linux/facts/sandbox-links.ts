import { addressPart, type IpAddress, isIpv6, isLinkLocal, type MacAddress } from "../../core/index.ts";
import { isNetns, openNetns, sys } from "../kernel/index.ts";
import { NETLINK_ROUTE, NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

/** A sandbox interface that is up. */
export interface SandboxLink {
  readonly name: string;
  readonly addresses: readonly IpAddress[];
}

/**
 * Returns the links that are up in the namespace at `path`, or undefined if the namespace doesn't exist.
 * Throws KernelError.
 */
export function readSandboxLinks(path: string): readonly SandboxLink[] | undefined {
  if (!isNetns(path)) return undefined;
  using socket = NetlinkSocket.openAt(path, NETLINK_ROUTE);
  const links = rtnetlink.listLinks(socket).filter(({ up }) => up);
  const addresses = rtnetlink.listAddresses(socket);
  return links.map(({ index, name }) => ({
    name,
    addresses: addresses.filter(({ link }) => link === index).map(({ address }) => addressPart(address)),
  }));
}

/** A port on a host bridge, with the addresses of its veth peer inside a sandbox. */
export interface SandboxPort {
  readonly link: string;
  readonly mac: MacAddress;
  readonly addresses: readonly IpAddress[];
}

/**
 * Returns the ports of `bridge` whose veth peers are in the namespace at `path`. `host` is a socket in the
 * host namespace. Throws KernelError.
 */
export function readPortsInto(host: NetlinkSocket, path: string, bridge: string): readonly SandboxPort[] {
  const master = rtnetlink.getLink(host, bridge)?.index;
  if (master === undefined || !isNetns(path)) return [];
  // A container can create links with any index, so trust only the host end of a veth pair.
  const ports = rtnetlink.listLinks(host).filter((link) => link.master === master);
  using netns = sys.own(openNetns(path));
  const id = rtnetlink.namespaceIdOf(host, netns.fd);
  const own = ports.filter(({ lowerNetnsId }) => id !== undefined && lowerNetnsId === id);
  if (own.length === 0) return [];
  using socket = NetlinkSocket.openAt(path, NETLINK_ROUTE);
  return own.flatMap(({ name, lower: link = 0 }) => {
    const mac = rtnetlink.getLink(socket, link)?.mac;
    const addresses = rtnetlink.listAddresses(socket, { link }).map(({ address }) => addressPart(address));
    return mac === undefined
      ? []
      : { link: name, mac, addresses: addresses.filter((one) => !(isIpv6(one) && isLinkLocal(one))) };
  });
}
