// Traffic that only crosses an overlay bridge uses separate conntrack zones. In the default zone, a reply
// could match one of the host's own earlier connections.

import { nodeMacPrefix } from "../../core/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";

const { accept, concat, match, meta, payload, payloadBits, set, setZone } = nftables;

/** The conntrack zone for connections between overlay addresses. */
export const containerZone = 0xffff;

/**
 * Matches a node MAC address at this bit offset and uses the node number as the zone. Per-node zones are
 * needed because a routing mesh client may use the same source port through two nodes.
 */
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

/** Rules that assign the conntrack zone. This overrides any later `notrack` in weft's other tables. */
export const zoneRules: readonly (readonly nftables.Clause[])[] = [
  // Containers with `weft.allowed-addresses` use source IPs that fail the reverse path check. Track those
  // packets only within their network, so that they can't match other networks' connections.
  [match(concat(meta("iifname"), payload("ip daddr")), "in", set("routers4")), setZone(0), accept],
  [match(concat(meta("iifname"), payload("ip6 daddr")), "in", set("routers6")), setZone(0), accept],
  [match(meta("iifname"), "!=", set("overlays")), accept],
  [match(payload("ether daddr"), "in", set("macs")), accept],
  // Traffic to or from a node's own IP needs no per-node zone. Also, with br_netfilter, packets that a node
  // sends on behalf of a container keep the container's MAC address.
  ...(["ip saddr", "ip daddr"] as const).map((field) => betweenContainers(payload(field), "nodes4")),
  ...(["ip6 saddr", "ip6 daddr"] as const).map((field) => betweenContainers(payload(field), "nodes6")),
  byNode(48),
  byNode(0),
  [setZone(containerZone)],
];
