import { acceptMark, linkGroup, sandboxMark, tunnelMark } from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";

const {
  accept,
  concat,
  ct,
  drop,
  expressionClause,
  fib,
  goBack,
  goTo,
  jump,
  masked,
  match,
  meta,
  payload,
  priorities,
  rules,
  set,
  setMeta,
  verdictMap,
  withBits,
} = nftables;

/** A chain for the user's own rules. weft creates it empty and jumps to it first, but never changes its rules. */
const userChain = "user";

/**
 * Docker gives a container with published ports a second interface on this bridge, if its network is weft's. Its other ports
 * must stay closed to weft's other networks there too.
 */
export const dockerGatewayBridge = "docker_gwbridge";

const iifname = meta("iifname");
const oifname = meta("oifname");
// The set `ifs` has the bridges of weft's networks. "Ours" means a packet on such a bridge, and "others" any other packet.
export const outOfOurs = match(oifname, "in", set("ifs"));
export const outOfOthers = match(oifname, "!=", set("ifs"));
const fromOurs = match(iifname, "in", set("ifs"));
const fromOthers = match(iifname, "!=", set("ifs"));
const toOpenDockerBridge = match(oifname, "in", set("dockers"));
const fromInternal = match(iifname, "in", set("internal"));
/**
 * Matches packets that came from the underlay, or that a bridge forwards from one port to another. On a bridge with a
 * port to the underlay, {@link sandboxTable} marks the packets that sandboxes send to the host. Other packets have no
 * mark.
 */
export const fromUnderlay = [
  match(iifname, "in", set("uplinked")),
  match(masked(meta("mark"), sandboxMark), "==", 0),
] as const;
/** Matches packets between hosts of the cluster, and packets that came inside of them from other hosts' sandboxes. */
const isFromOtherHost = match(masked(meta("mark"), tunnelMark), "!=", 0);
/** Matches a packet whose source address is not reached through the interface on which it arrived. */
export const isSpoofed = match(fib(["saddr", "iif"], "present"), "==", "missing");
/**
 * Matches frames to the addresses that no bridge forwards (IEEE 802.1Q §8.6.3). Linux hands such a frame to the host as if the bridge's
 * port were a link of its own, so no rule about bridges would judge its packet.
 */
export const bypassesBridge = match(payload("ether daddr"), "==", {
  from: "01:80:c2:00:00:00",
  to: "01:80:c2:00:00:0f",
});
export const notrack = expressionClause({ kind: "unknown", name: "notrack" });
/** Matches packets for which an earlier rule has said {@link notrack}. */
export const isUntracked = match(ct("state"), "has", "untracked");
export const isNat = match(ct("status"), "has", "dnat");
const isEstablished = match(ct("state"), "has", "established");
const isRelated = match(ct("state"), "has", "related");
const isInvalid = match(ct("state"), "has", "invalid");
/** The types of the errors that report a path's MTU (RFC 1191 §4, RFC 4443 §3.2). */
const tooBigTypes = { icmp: 3, icmpv6: 2 };
const port = [meta("l4proto"), payload("th dport")] as const;

/**
 * The packets that the host forwards. The chain runs just before those of other programs. Packets that weft judges get
 * a mark, and a rule of weft's in the other programs' chains accepts the mark before their catch-all. A packet that is
 * dropped here stays dropped.
 */
const forward: nftables.ChainDefinition = {
  hook: { type: "filter", hook: "forward", priority: priorities.filter - 1, policy: "accept" },
  rules: rules("inet", [
    [jump(userChain)],
    [fromOthers, outOfOthers, goTo("not-ours")],
    [...fromUnderlay, outOfOthers, jump("neighbours")],
    [setMeta("mark", withBits(meta("mark"), acceptMark))],
    [match(concat(iifname, oifname), "in", set("icc")), accept],
    [...fromUnderlay, match(concat(iifname, oifname), "in", set("segment")), accept],
    // The chain `raw` keeps spoofed packets out of connections, so these rules do not accept them.
    [isEstablished, accept],
    [fromOurs, isSpoofed, jump("spoofed")],
    [isRelated, goTo("related")],
    [fromInternal, drop],
    // NAT does not rewrite packets outside of a connection. This one would leave with the sandbox's own address.
    [fromOurs, isInvalid, drop],
    // Linux drops IPv4 packets from outside whose source is the host's own address, but not such IPv6 packets.
    [match(fib("saddr", "type"), "==", "local"), drop],
    [isNat, accept],
    [match(concat(payload("ip daddr"), ...port), "in", set("open4")), accept],
    [match(concat(payload("ip6 daddr"), ...port), "in", set("open6")), accept],
    [match(concat(iifname, payload("ip daddr"), ...port), "in", set("trusted4")), accept],
    [match(concat(iifname, payload("ip6 daddr"), ...port), "in", set("trusted6")), accept],
    [match(concat(oifname, meta("nfproto")), "in", set("unprotected")), accept],
    [
      match(meta("l4proto"), "==", ["icmp", "icmpv6"]),
      match(concat(oifname, meta("nfproto")), "in", set("routed")),
      accept,
    ],
    [outOfOurs, drop],
    // Only packets that begin a connection from a sandbox to another link are left, and no published port has led them there.
    [match(oifname, "==", dockerGatewayBridge), drop],
    [toOpenDockerBridge, drop],
    // The bridge belongs to another program, and that program's firewall may protect it by its policy alone.
    [
      match(meta("oifkind"), "==", "bridge"),
      match(oifname, "!=", set("uplinks")),
      setMeta("mark", withBits(meta("mark"), 0, acceptMark)),
    ],
  ]),
};

/**
 * The packets that sandboxes send to the host itself. Their source must be in the sandbox's network. They may not go to
 * the address of another network's bridge. Sandboxes of an internal network reach only their own bridge, and no
 * published ports. Sandboxes on other hosts may ping this host, and answer it.
 */
const input: nftables.ChainDefinition = {
  hook: { type: "filter", hook: "input", priority: priorities.filter, policy: "accept" },
  rules: rules("inet", [
    [fromOthers, accept],
    [isEstablished, accept],
    // The tunnels' own packets have the mark of the next rule too. They arrive here if the host has its address on such a bridge.
    [...fromUnderlay, accept],
    [isFromOtherHost, match(meta("l4proto"), "!=", ["icmp", "icmpv6"]), drop],
    // A DHCP client has no address yet, nor has a sandbox that checks whether its address is free (RFC 4862 §5.4.2).
    [match(payload("ip saddr"), "!=", "0.0.0.0"), isSpoofed, drop],
    [match(payload("ip6 saddr"), "!=", "::"), isSpoofed, drop],
    [isRelated, goTo("related")],
    // An error about no connection would still lower the MTU of the host's route, also of the route to another node.
    [match(payload("icmp type"), "==", tooBigTypes.icmp), drop],
    [match(payload("icmpv6 type"), "==", tooBigTypes.icmpv6), drop],
    [
      match(payload("ip daddr"), "in", set("bridges4")),
      match(fib(["daddr", "iif"], "type"), "!=", "local"),
      drop,
    ],
    [
      match(payload("ip6 daddr"), "in", set("bridges6")),
      match(fib(["daddr", "iif"], "type"), "!=", "local"),
      drop,
    ],
    // All bridges accept packets to a subnet's anycast address (RFC 4291 §2.6.1), and the sets above do not have it.
    [match(fib(["daddr", "iif"], "type"), "==", "anycast"), drop],
    [fromInternal, match(fib(["daddr", "iif"], "type"), "==", "unicast"), drop],
    [fromInternal, match(concat(...port), "in", set("reserved")), drop],
  ]),
};

/**
 * ICMP errors, which refer to a connection without being part of it. A sandbox may only send errors about the
 * connections of its own network.
 */
const related: nftables.ChainDefinition = {
  rules: rules("inet", [
    [fromOthers, accept],
    [...fromUnderlay, accept],
    [match(concat(iifname, ct("ip saddr", "original")), "in", set("own4")), accept],
    [match(concat(iifname, ct("ip saddr", "reply")), "in", set("own4")), accept],
    [match(concat(iifname, ct("ip6 saddr", "original")), "in", set("own6")), accept],
    [match(concat(iifname, ct("ip6 saddr", "reply")), "in", set("own6")), accept],
    [drop],
  ]),
};

/**
 * Only the host's own programs may use 127.0.0.0/8, even if a bridge routes it for a published port.
 *
 * A packet with a spoofed source gets no conntrack entry. Otherwise a sandbox could send a packet to itself in the name
 * of another sandbox, and its own packets to that sandbox would then count as answers. The packet is not dropped here,
 * because it may pass within one bridge. All this holds for sandboxes on other hosts too.
 */
const raw: nftables.ChainDefinition = {
  hook: { type: "filter", hook: "prerouting", priority: priorities.raw, policy: "accept" },
  rules: rules("inet", [
    [match(payload("ip daddr"), "==", "127.0.0.0/8"), match(iifname, "!=", "lo"), drop],
    [match(payload("ip saddr"), "==", "127.0.0.0/8"), match(iifname, "!=", "lo"), drop],
    // Packets between the hosts of a cluster, and frames that only pass an overlay's bridge, need no further lookup.
    [isUntracked, accept],
    [bypassesBridge, drop],
    [fromOthers, goTo("strangers")],
    [...fromUnderlay, accept],
    [isSpoofed, notrack],
  ]),
};

/**
 * Drops packets that have a sandbox's address as source but do not come from a network of weft. Conntrack must not see them: it
 * would count them as part of the sandbox's connections, and the host's errors about them would go to the sandbox.
 */
const strangers: nftables.ChainDefinition = {
  rules: rules("inet", [
    [match(fib("saddr", "oifname"), "!=", set("ifs")), accept],
    // Other machines on the underlay have addresses of the same subnet, and their packets may arrive on any link.
    [match(fib("saddr", "oifname"), "!=", set("uplinked")), drop],
  ]),
};

/** The chains that decide which packets pass. */
export const filterChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  [userChain]: { rules: [], kept: true },
  raw,
  strangers,
  related,
  input,
  forward,
  // weft may have turned the host into a router, but only for its own networks. Bridges that were created later belong
  // to other container engines, whose traffic passes.
  "not-ours": {
    rules: rules("inet", [
      [match(meta("iifkind"), "==", "bridge"), match(iifname, "!=", set("guarded")), accept],
      [goTo("to-others")],
    ]),
  },
  "to-others": {
    rules: rules("inet", [
      [toOpenDockerBridge, jump("to-docker")],
      [match(meta("oifkind"), "==", "bridge"), match(oifname, "!=", set("guarded")), accept],
      [match(concat(iifname, meta("nfproto")), "in", set("routers")), accept],
      [verdictMap(meta("nfproto"), "foreign")],
      [accept],
    ]),
  },
  // If weft had not turned forwarding on, Docker would have, and its policy would drop these packets.
  "to-docker": {
    rules: rules("inet", [
      [isEstablished, goBack],
      [isRelated, goBack],
      [isNat, goBack],
      [verdictMap(meta("nfproto"), "foreign")],
    ]),
  },
  // Machines on the underlay cannot use the host as a router either, but their answers to sandboxes pass.
  neighbours: { rules: rules("inet", [[isEstablished, goBack], [goTo("to-others")]]) },
  spoofed: { rules: rules("inet", [[...fromUnderlay, goBack], [drop]]) },
};

/**
 * NF_BR_PRI_FILTER_BRIDGED of linux/netfilter_bridge.h. It runs before br_netfilter (priority 0) passes packets to the
 * rules for IP.
 */
export const beforeIp = -200;

/**
 * weft puts two kinds of links into its group: veth pairs for sandboxes, and VLAN sub-interfaces, which lead elsewhere.
 */
const fromSandbox = [match(meta("iifgroup"), "==", linkGroup), match(meta("iifkind"), "==", "veth")] as const;
const isTagged = match(payload("ether type"), "==", ["vlan", "8021ad"]);

/**
 * The chains of {@link sandboxTable}. They mark the packets that come from sandboxes, and keep VLAN tags of the sandboxes'
 * choice from the underlay.
 */
export const sandboxMarkChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  prerouting: {
    hook: { type: "filter", hook: "prerouting", priority: beforeIp, policy: "accept" },
    rules: rules("bridge", [[...fromSandbox, setMeta("mark", withBits(meta("mark"), sandboxMark))]]),
  },
  forward: {
    hook: { type: "filter", hook: "forward", priority: beforeIp, policy: "accept" },
    rules: rules("bridge", [
      // If the parent carries VLANs, a frame with a tag of the sandbox's choice would enter one of them.
      [...fromSandbox, isTagged, match(meta("oifgroup"), "!=", linkGroup), drop],
      [...fromSandbox, isTagged, match(meta("oifkind"), "!=", "veth"), drop],
      // The bridge itself forwards the frame, and these ports may exchange frames. Without the mark, the rules for
      // IP let it pass.
      [
        match(masked(meta("mark"), sandboxMark), "==", sandboxMark),
        setMeta("mark", withBits(meta("mark"), 0, sandboxMark)),
      ],
    ]),
  },
};
