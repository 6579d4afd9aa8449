import assert from "node:assert/strict";
import { test } from "node:test";
import { NETLINK_NETFILTER, NetlinkSocket } from "../../../src/linux/kernel/netlink/index.ts";
import { findPerPacketChain } from "../../../src/network/fast-path/per-packet-rules.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { loadUfw } from "../../support/peers/firewalls.ts";

const nft = (hook: string, rule: string) => [
  "nft",
  `table inet t { chain c { ${rule}; }; chain base { type filter hook ${hook} priority 0; jump c; }; }`,
];
const iptables = (rule: string) => ["iptables-nft", "-A", "FORWARD", ...rule.split(" ")];

const cases: readonly (readonly [command: readonly string[], chain?: string])[] = [
  [["nft", "table inet weft { chain user { counter; }; }"], "inet weft user"],
  ...[
    "limit rate over 1 mbytes/second drop",
    "ct state new,established limit rate over 9/second drop",
    "limit rate over 9/second log drop",
    "meter m { ip saddr limit rate over 9/second } drop",
    "ct bytes > 9 drop",
    "meta length 60 drop",
    "ip length 60 drop",
    "@th,256,32 1 drop",
    "meta mark 0 drop",
    "tcp flags != syn limit rate 9/second accept",
    "meta l4proto != udp numgen random mod 2 0 drop",
  ].map((rule) => [nft("forward", rule), "inet t c"] as const),
  [
    [
      "nft",
      "table inet t { chain c { quota over 1 mbytes drop; }; chain base { type filter hook forward priority 0; iifname vmap { a : jump c }; }; }",
    ],
    "inet t c",
  ],
  [iptables("-m conntrack ! --ctstate NEW -m limit -j ACCEPT"), "ip filter FORWARD"],
  [iptables("-m mark --mark 0 -j DROP"), "ip filter FORWARD"],
  ...["icmp type echo-request", "tcp flags syn", "udp dport 53", "ip protocol icmp"].map(
    (match) => [nft("forward", `${match} limit rate 5/second accept`)] as const,
  ),
  ...["-p tcp --syn", "-p icmp", "-m state --state NEW"].map(
    (match) => [iptables(`${match} -m limit -j ACCEPT`)] as const,
  ),
  [iptables("-m mark --mark 0x40000/0xff0000 -j ACCEPT")], // Tailscale
  [iptables("-m mark --mark 0x1000000/0x1000000 -j ACCEPT")],
  [iptables("-o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT")],
  [nft("prerouting", "quota over 1 mbytes drop"), "inet t c"],
  [iptables("-m length --length 100 -j DROP"), "ip filter FORWARD"],
  [nft("input", "quota over 1 mbytes drop")],
  [nft("forward", "tcp dport 22 counter drop")],
  [nft("forward", "ct state new limit rate 5/second accept")],
  [iptables("-m limit --limit 3/min -j LOG")],
];

test("finds the rules that must see every forwarded packet", () =>
  withNetns(["host"], async ({ host }) => {
    using socket = host.run(() => NetlinkSocket.open(NETLINK_NETFILTER));
    for (const [[program = "", ...args], chain] of cases) {
      host.exec(program, ...args);
      assert.equal(findPerPacketChain(socket), chain, args.join(" "));
      host.exec("nft", "flush ruleset");
    }
    await loadUfw(host.path);
    assert.equal(findPerPacketChain(socket), undefined);
    host.exec("nft", "flush ruleset");
  }));
