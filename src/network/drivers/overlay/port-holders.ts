import { hostNetns, type KernelObject } from "../../../linux/kernel/index.ts";
import { type TunnelEnds, tunnelPorts } from "../firewall/overlay-guard.ts";

/** Never assigned to a network. */
const unusedVni = 0;

/**
 * Reserves each tunnel port with a placeholder VXLAN link. Otherwise any user could bind the port while it is
 * unused, which would stop tunnels from coming up later. The kernel shares the placeholders' sockets with the
 * real tunnels, and keeps them open even while the daemon is down.
 */
export function planPortHolders({ port, own }: TunnelEnds): readonly KernelObject[] {
  return Object.values(tunnelPorts(port)).flatMap((udpPort: number): readonly KernelObject[] => {
    const name = `weft-udp${udpPort}`;
    return [
      {
        kind: "link",
        netns: hostNetns,
        name,
        spec: { type: "vxlan", vni: unusedVni, local: own, port: udpPort },
        alias: "weft holds this port for overlay networks",
      },
      { kind: "up", netns: hostNetns, link: name },
    ];
  });
}
