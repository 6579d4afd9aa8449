import { hostNetns, type KernelObject } from "../../kernel/index.ts";
import { type TunnelEnds, tunnelPorts } from "../firewall/overlay-guard.ts";

/** No network has this VNI. */
const unusedVni = 0;

/**
 * Returns a VXLAN link without a network for each port of the tunnels. While a host has no tunnel, any user could bind a port, and
 * no tunnel could come up. The kernel keeps these links' sockets while the daemon is down, and shares them with the networks' tunnels.
 */
export function planPortHolders({ port, own }: TunnelEnds): readonly KernelObject[] {
  return Object.values(tunnelPorts(port)).flatMap((held: number): readonly KernelObject[] => {
    const name = `weft-udp${held}`;
    return [
      {
        kind: "link",
        netns: hostNetns,
        name,
        spec: { type: "vxlan", vni: unusedVni, local: own, port: held },
        alias: "weft holds this port for overlay networks",
      },
      { kind: "up", netns: hostNetns, link: name },
    ];
  });
}
