import { familyOf, type IpAddress, type MacAddress } from "../core/index.ts";
import { hostNetns, type KernelObject } from "../kernel/index.ts";
import { element, policyTable } from "./tables.ts";

/** The bridge of a network. */
export interface Bridge {
  readonly name: string;
  /** Set for an overlay: the MAC address of this node. */
  readonly nodeMac?: MacAddress | undefined;
}

/** Returns the objects by which conntrack and the rules for IP see the frames between the containers on a bridge. `nodes` are the other nodes' addresses there. */
export function planTracking(
  { name, nodeMac }: Bridge,
  nodes: readonly IpAddress[],
): readonly KernelObject[] {
  const zones =
    nodeMac === undefined ? [] : [policyTable, element("overlays", [name]), element("macs", [nodeMac])];
  return [
    ...zones,
    ...nodes.map((address) => element(`nodes${familyOf(address)}`, [address])),
    { kind: "bridge-netfilter", netns: hostNetns, link: name },
  ];
}
