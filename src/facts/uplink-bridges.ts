import { isOwnLink } from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";
import { readWayOut } from "./way-out.ts";

const { kindName, listLinks } = rtnetlink;

/** The kinds of links that are built on network cards. The cards themselves have no kind. */
const onHardware = ["bond", "team", "vlan", "dsa"];

/** Whether a port of a bridge leads to a physical network, and not to a container, a virtual machine or a tunnel. */
export function isPhysicalPort({ kind }: Pick<rtnetlink.Link, "kind">): boolean {
  return kind === undefined || onHardware.includes(kindName(kind));
}

/**
 * Returns the bridges by which the host itself is connected: those with a physical port or with the default route. weft's
 * own are left out. Throws KernelError.
 */
export function readUplinkBridges(socket: NetlinkSocket): readonly string[] {
  const waysOut = ([4, 6] as const).map((family) => readWayOut(socket, family)?.link.name);
  return listLinks(socket, { kind: "bridge" })
    .filter((bridge) => !isOwnLink(bridge))
    .filter(
      ({ name, index }) =>
        waysOut.includes(name) || listLinks(socket, { master: index }).some(isPhysicalPort),
    )
    .map(({ name }) => name);
}
