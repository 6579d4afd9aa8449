// The frames that only pass an overlay's bridge get conntrack zones of their own. In the host's zone, an answer could match an older
// connection of the host itself.

import { nodeMacPrefix } from "../core/index.ts";
import { nftables } from "../kernel/netlink/index.ts";

const { accept, concat, match, meta, payload, payloadBits, set, setZone } = nftables;

/** The zone of the connections between the addresses of overlays. */
export const containerZone = 0xffff;

/** Matches a frame with a node's MAC address at this offset, in bits, and takes the node's number as the zone. A client of the routing mesh may use the same source port through two nodes. */
const byNode = (offset: number) => [
  match(payloadBits("link", offset, 32), "==", nodeMacPrefix),
  setZone(payloadBits("link", offset + 32, 16)),
  accept,
];

const betweenContainers = (address: nftables.Term, nodes: string) => [
  match(address, "in", set(nodes)),
  setZone(containerZone),
  accept,
];

/** The rules that choose the zone. A zone that is set here overrules a later `notrack` in weft's other tables. */
export const zoneRules: readonly (readonly nftables.Clause[])[] = [
  // A container with further addresses sends under addresses that the host does not expect on this bridge.
  // That holds only towards its own network, or it could write into the connections of other networks.
  [match(concat(meta("iifname"), payload("ip daddr")), "in", set("routers4")), setZone(0), accept],
  [match(concat(meta("iifname"), payload("ip6 daddr")), "in", set("routers6")), setZone(0), accept],
  [match(meta("iifname"), "!=", set("overlays")), accept],
  [match(payload("ether daddr"), "in", set("macs")), accept],
  // A node's own address needs no zone of that node. And with br_netfilter, what a node sends for its container keeps the container's MAC address.
  ...(["ip saddr", "ip daddr"] as const).map((field) => betweenContainers(payload(field), "nodes4")),
  ...(["ip6 saddr", "ip6 daddr"] as const).map((field) => betweenContainers(payload(field), "nodes6")),
  byNode(48),
  byNode(0),
  [setZone(containerZone)],
];
