import { nodeMacPrefix } from "../../core/index.ts";
import { type KernelObject, meshTableName, type NetnsRef } from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";
import { refusal } from "./tables.ts";

const { ct, expressionClause, masked, match, meta, payloadBits, priorities, rules, setMeta, withBits } =
  nftables;

/** Byte offsets in the Ethernet header of a node MAC's two parts: the prefix and the node number. */
const destination = { prefix: 0, number: 4 } as const;
const source = { prefix: 6, number: 10 } as const;

/**
 * Upper half of a reply's fwmark, "we" in ASCII. The lower half is the node number. The tag is needed because
 * workloads such as VPNs set their own marks, and the `egress` hook can't use conntrack to identify replies.
 */
const replyTag = { bits: 0x7765_0000, mask: 0xffff_0000 } as const;
/** Runs just before NF_IP_PRI_CONNTRACK_CONFIRM, so our mark can't affect the task's own rules. */
const afterAllRules = 2 ** 31 - 2;

const isHost = ({ prefix }: { readonly prefix: number }) =>
  match(payloadBits("link", prefix * 8, 32), "==", nodeMacPrefix);

/**
 * Plans the rules that send a task's replies back through the ingress node. The routing mesh preserves the
 * client IP, so normal routing would send replies to the task's own node, which has no NAT state for the
 * connection.
 *
 * The ingress node's number is saved as the conntrack zone. On replies, it is copied to the fwmark and from
 * there into the destination MAC. `link` is the task's default route interface. The `egress` hook requires
 * Linux 5.16.
 */
export function planMeshReplies(netns: NetnsRef, link: string): readonly KernelObject[] {
  const remember = [
    match(meta("iifname"), "==", link),
    isHost(source),
    expressionClause({ kind: "payload", base: "link", offset: source.number, length: 2, into: 0 }),
    expressionClause({ kind: "ct-set", key: "zone", direction: "original", from: 0 }),
  ];
  const zone = ct("zone", "original");
  const mark = [
    match(ct("direction"), "==", "reply"),
    match(zone, "!=", 0),
    match(meta("oifname"), "==", link),
    setMeta("mark", withBits(zone, replyTag.bits, replyTag.mask)),
  ];
  const redirect = [
    match(masked(meta("mark"), replyTag.mask), "==", replyTag.bits),
    isHost(destination),
    expressionClause({ kind: "meta", key: "mark", into: 0 }),
    expressionClause({ kind: "payload-set", base: "link", offset: destination.number, length: 2, from: 0 }),
  ];
  const chains = {
    remember: nftables.filterChain("inet", "prerouting", priorities.raw, [remember]),
    recall: nftables.filterChain("inet", "postrouting", afterAllRules, [mark]),
    // Two connections that arrive through different ingress nodes can have the same client port. An empty NAT
    // chain makes the kernel give one of them a different port.
    ports: nftables.natChain("inet", "input", priorities.srcnat, []),
  } as const;
  const egress = {
    hook: { type: "filter", hook: "egress", priority: priorities.filter, policy: "accept", devices: [link] },
    rules: rules("netdev", [redirect]),
  } as const;
  const table = { table: meshTableName, sets: {} };
  return [
    { kind: "nft-table", netns, definition: { ...table, family: "inet", chains } },
    { kind: "nft-table", netns, definition: { ...table, family: "netdev", chains: { egress } } },
    // Disable early demux, or Linux 6.1 would look up the socket before NAT remaps the client port.
    { kind: "sysctl", netns, key: "net/ipv4/ip_early_demux", value: "0", isTuning: true },
  ];
}

/**
 * Plans the rules that keep a task from opening IPv6 connections over `link`, where it has IPv6 only to serve
 * mesh clients. Otherwise, publishing a port could bypass a VPN or change a mail server's source address. As a
 * NAT chain, it sees only the first packet of an outbound connection.
 */
export function planInboundOnlyIpv6(netns: NetnsRef, link: string): KernelObject {
  const refuse = refusal("ip6").map((rule) => [match(meta("oifname"), "==", link), ...rule]);
  const chains = { outbound: nftables.natChain("ip6", "output", priorities.srcnat, refuse) };
  return { kind: "nft-table", netns, definition: { family: "ip6", table: meshTableName, sets: {}, chains } };
}
