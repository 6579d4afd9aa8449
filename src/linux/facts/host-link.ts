import { type MacAddress, unlessError } from "../../core/index.ts";
import { type IpvlanSpec, inNetns, ipvlanFlagOf, isOwnLink, isWireless } from "../kernel/index.ts";
import { genetlink, NETLINK_GENERIC, NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

const { getLink, kindName, listLinks, IFF_LOOPBACK, IFF_RUNNING } = rtnetlink;

/** A host link, with the attributes that drivers need to use it as a parent. */
export interface HostLink {
  readonly name: string;
  /** IFLA_INFO_KIND, or "device" for hardware. */
  readonly kind: string;
  readonly mtu: number;
  /** Unset for non-Ethernet links. */
  readonly mac?: MacAddress | undefined;
  readonly loopback: boolean;
  /** Whether the link is administratively up. */
  readonly up: boolean;
  /** Whether the link has carrier. */
  readonly running: boolean;
  /** Whether weft created the link, including one that is being deleted. */
  readonly ours: boolean;
  /** The bridge or bond that the link is attached to. */
  readonly master?: string | undefined;
  /** The macvlan or ipvlan mode. Unset if it can't be read, as with macvtap. */
  readonly onParent?: { readonly mode: string; readonly flag?: IpvlanSpec["flag"] } | undefined;
  /** Set only for VLAN subinterfaces. */
  readonly vlan?: HostVlan | undefined;
}

/** A VLAN subinterface's parent and tag. */
export interface HostVlan {
  /** Unset if the parent is in another namespace. */
  readonly parent?: string | undefined;
  /** VLAN ID, 0 to 4094. */
  readonly id: number;
  readonly protocol: "802.1Q" | "802.1ad";
}

/** Link kinds whose IFLA_LINK refers to a parent. For a veth, it refers to the peer. */
const childKinds: ReadonlySet<string> = new Set(["vlan", "macvlan", "macvtap", "ipvlan", "ipvtap", "macsec"]);

/** Looks up a link by name in the socket's namespace. Throws KernelError. */
export function readHostLink(socket: NetlinkSocket, name: string): HostLink | undefined {
  const link = getLink(socket, name);
  return link === undefined ? undefined : hostLink(socket, link);
}

/** Returns the child links of `name` within the socket's namespace. Throws KernelError. */
export function readLinksOn(socket: NetlinkSocket, name: string): readonly HostLink[] {
  const links = listLinks(socket);
  const parent = links.find((link) => link.name === name)?.index;
  const children = links.filter(
    ({ lower, lowerNetnsId, kind }) =>
      lower === parent &&
      parent !== undefined &&
      lowerNetnsId === undefined &&
      kind !== undefined &&
      childKinds.has(kindName(kind)),
  );
  return children.map((link) => hostLink(socket, link));
}

function hostLink(socket: NetlinkSocket, link: rtnetlink.Link): HostLink {
  return {
    name: link.name,
    kind: link.kind === undefined ? "device" : kindName(link.kind),
    mtu: link.mtu,
    mac: link.mac,
    loopback: (link.flags & IFF_LOOPBACK) !== 0,
    up: link.up,
    running: (link.flags & IFF_RUNNING) !== 0,
    ours: isOwnLink(link),
    master: link.master === undefined ? undefined : getLink(socket, link.master)?.name,
    onParent: onParentOf(link),
    vlan: vlanOf(socket, link),
  };
}

function onParentOf({ kind }: rtnetlink.Link): HostLink["onParent"] {
  if (kind?.kind === "macvlan" && kind.mode !== undefined) return { mode: String(kind.mode) };
  if (kind?.kind !== "ipvlan" || kind.mode === undefined) return undefined;
  return { mode: String(kind.mode), flag: ipvlanFlagOf(kind.flags ?? 0) };
}

function vlanOf(socket: NetlinkSocket, { kind, lower, lowerNetnsId }: rtnetlink.Link): HostVlan | undefined {
  if (kind?.kind !== "vlan" || kind.id === undefined) return undefined;
  const here = lower !== undefined && lowerNetnsId === undefined;
  return {
    parent: here ? getLink(socket, lower)?.name : undefined,
    id: kind.id,
    protocol: kind.protocol === "802.1ad" ? "802.1ad" : "802.1Q",
  };
}

/** A host link, with the extra attributes needed to check it as an underlay. */
export interface WireLink extends HostLink {
  /** The promiscuous mode reference count, raised by bridges, packet captures and administrators. */
  readonly promiscuity: number;
  /** Whether promiscuous mode was enabled explicitly, as with `ip link set promisc on`. */
  readonly promiscuousFlag: boolean;
  /** Unset for wired links. A VLAN subinterface inherits it from its parent. */
  readonly wireless?: Wireless | undefined;
}

/** A wireless link's mode. `role` is `unknown` if the driver only has legacy wireless extensions. */
export interface Wireless {
  readonly role: genetlink.WirelessInterface["role"] | "unknown";
  readonly fourAddress: boolean;
}

/** Looks up a link by name. `socket` must be in the `netnsFd` namespace. Throws KernelError. */
export function readWireLink(socket: NetlinkSocket, netnsFd: number, name: string): WireLink | undefined {
  const link = readHostLink(socket, name);
  const state = rtnetlink.getPromiscuity(socket, name);
  if (link === undefined || state === undefined) return undefined;
  return {
    ...link,
    promiscuity: state.count,
    promiscuousFlag: state.byFlag,
    wireless: wirelessOf(socket, netnsFd, link.vlan?.parent ?? name),
  };
}

function wirelessOf(socket: NetlinkSocket, netnsFd: number, name: string): Wireless | undefined {
  const index = rtnetlink.getLink(socket, name)?.index;
  if (index === undefined) return undefined;
  using generic = inNetns(netnsFd, () => NetlinkSocket.open(NETLINK_GENERIC));
  const found = unlessError("KERNEL", () => genetlink.wirelessInterface(generic, index));
  if (found !== undefined) return found;
  // Drivers that predate nl80211 support only wireless extensions.
  return inNetns(netnsFd, () => isWireless(name)) ? { role: "unknown", fourAddress: false } : undefined;
}
