import { isOwnLink } from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";
import { readEgressRoute } from "./egress-route.ts";

const { kindName, listLinks } = rtnetlink;

/** Link kinds that are stacked on physical NICs. The NICs themselves have no kind. */
const stackedKinds = ["bond", "team", "vlan", "dsa"];

/** Whether a bridge port connects to a physical network rather than a container, VM or tunnel. */
export function isPhysicalPort({ kind }: Pick<rtnetlink.Link, "kind">): boolean {
  return kind === undefined || stackedKinds.includes(kindName(kind));
}

/**
 * Returns the bridges that serve as host uplinks, meaning they have a physical port or carry the default
 * route. Excludes weft's bridges. Throws KernelError.
 */
export function readUplinkBridges(socket: NetlinkSocket): readonly string[] {
  const egressLinks = ([4, 6] as const).map((family) => readEgressRoute(socket, family)?.link.name);
  return listLinks(socket, { kind: "bridge" })
    .filter((bridge) => !isOwnLink(bridge))
    .filter(
      ({ name, index }) =>
        egressLinks.includes(name) || listLinks(socket, { master: index }).some(isPhysicalPort),
    )
    .map(({ name }) => name);
}
