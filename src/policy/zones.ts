// The frames that only pass an overlay's bridge get conntrack zones of their own. In the host's zone, an answer could match an older
// connection of the host itself.

import { endianness } from "node:os";
import { type MacAddress, macToBytes, nodeMacPrefix } from "../core/index.ts";
import { nftables } from "../kernel/netlink/index.ts";

const { accept, concat, match, meta, payload, payloadBits, set, setZone } = nftables;

/** The zone of the connections between the containers of overlays. */
export const containerZone = 0xffff;

/** Returns the zone of the connections that come by another node. A client may use the same source port through two nodes. */
export function zoneOfNode(mac: MacAddress): number {
  return Buffer.from(macToBytes(mac))[`readUInt16${endianness()}`](4);
}

/** Matches a frame with a node's MAC address at this offset, in bits, and takes the node's number as the zone. */
const byNode = (offset: number) => [
  match(payloadBits("link", offset, 32), "==", nodeMacPrefix),
  setZone(payloadBits("link", offset + 32, 16)),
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
  byNode(48),
  byNode(0),
  [setZone(containerZone)],
];
