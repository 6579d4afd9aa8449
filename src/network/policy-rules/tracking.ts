import { familyOf, type IpAddress, type MacAddress } from "../../core/index.ts";
import { hostNetns, type KernelObject } from "../../linux/kernel/index.ts";
import { element, policySection } from "./tables.ts";

export interface TrackedBridge {
  readonly name: string;
  /** This node's MAC address. Set only for overlay networks. */
  readonly nodeMac?: MacAddress | undefined;
}

/**
 * Returns the kernel objects that pass container-to-container traffic on a bridge through conntrack and the
 * IP rules. `nodes` lists the other nodes' addresses on the network.
 */
export function planTracking(
  { name, nodeMac }: TrackedBridge,
  nodes: readonly IpAddress[],
): readonly KernelObject[] {
  const zones =
    nodeMac === undefined ? [] : [policySection, element("overlays", [name]), element("macs", [nodeMac])];
  return [
    ...zones,
    ...nodes.map((address) => element(`nodes${familyOf(address)}`, [address])),
    { kind: "bridge-netfilter", netns: hostNetns, link: name },
  ];
}
