import { nftables } from "../../kernel/netlink/index.ts";
import { fromUnderlay, isNat, outOfOthers, outOfOurs } from "./filter.ts";

const {
  accept,
  concat,
  dnat,
  fib,
  goBack,
  jump,
  map,
  masquerade,
  match,
  meta,
  payload,
  priorities,
  rules,
  set,
  snat,
} = nftables;

const oifname = meta("oifname");

const port = concat(meta("l4proto"), payload("th dport"));
const onAddress = (family: "ip" | "ip6") =>
  concat(payload(`${family} daddr`), meta("l4proto"), payload("th dport"));

/**
 * The chains that redirect connections to published ports. Packets to ::1 and packets from link-local addresses are not
 * redirected, because a sandbox's answer would not find its way back. They reach the socket that reserves the port.
 */
const portChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  published: {
    rules: rules("inet", [
      [match(payload("ip6 daddr"), "==", "::1"), goBack],
      [match(payload("ip6 saddr"), "==", "fe80::/10"), goBack],
      [match(concat(meta("iifname"), meta("l4proto"), payload("th dport")), "in", set("proxied")), goBack],
      [dnat("ip", map(onAddress("ip"), "ports4"))],
      [match(meta("nfproto"), "==", "ipv4"), dnat("ip", map(port, "any4"))],
      [dnat("ip6", map(onAddress("ip6"), "ports6"))],
      [match(meta("nfproto"), "==", "ipv6"), dnat("ip6", map(port, "any6"))],
    ]),
  },
  prerouting: {
    hook: { type: "nat", hook: "prerouting", priority: priorities.dstnat, policy: "accept" },
    rules: rules("inet", [[match(fib("daddr", "type"), "==", "local"), jump("published")]]),
  },
  output: {
    hook: { type: "nat", hook: "output", priority: priorities.dstnat, policy: "accept" },
    rules: rules("inet", [[match(fib("daddr", "type"), "==", "local"), jump("published")]]),
  },
};

/**
 * Chooses the source address. Packets to the outside get the host's address. So do packets whose answers would
 * otherwise not return through the host.
 */
const postrouting: nftables.ChainDefinition = {
  hook: { type: "nat", hook: "postrouting", priority: priorities.srcnat, policy: "accept" },
  rules: rules("inet", [
    [outOfOurs, isNat, match(fib("saddr", "type"), "==", "local"), masquerade()],
    [isNat, match(concat(oifname, payload("ip saddr")), "in", set("own4")), masquerade()],
    [isNat, match(concat(oifname, payload("ip6 saddr")), "in", set("own6")), masquerade()],
    // The target may be on the client's network too. Without NAT it would answer the client directly.
    [isNat, outOfOurs, match(payload("ip saddr"), "in", set("pools4")), masquerade()],
    [isNat, outOfOurs, match(payload("ip6 saddr"), "in", set("pools6")), masquerade()],
    // The host forwards packets of machines on the underlay without changing them.
    [...fromUnderlay, outOfOthers, accept],
    [outOfOthers, snat("ip", map(payload("ip saddr"), "snat4"), { data: "address" })],
    [outOfOthers, snat("ip6", map(payload("ip6 saddr"), "snat6"), { data: "address" })],
    [match(payload("ip saddr"), "in", set("masq4")), outOfOthers, masquerade()],
    [match(payload("ip6 saddr"), "in", set("masq6")), outOfOthers, masquerade()],
  ]),
};

/** The chains that rewrite addresses: the target for published ports, the source for packets to the outside. */
export const natChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  ...portChains,
  postrouting,
};
