import assert from "node:assert/strict";
import { test } from "node:test";
import { ipsetName } from "../../../../../src/linux/kernel/index.ts";
import { NETLINK_NETFILTER, nftables } from "../../../../../src/linux/kernel/netlink/index.ts";
import { withNetns } from "../../../../support/netns-fixture.ts";

/** Each case is a rule in nft syntax, followed by the expected output if that differs. */
const nftRules = [
  ["udp dport 4789 drop"],
  ["tcp dport { 22, 80 } accept"],
  ["udp sport 53 udp dport 7000-8000 drop"],
  ['iifname "eth0" ct state new drop'],
  ['oifname "br-*" drop'],
  ['drop comment "mine"'],
  ["ct state established,related accept"],
  ["ip saddr 10.0.0.0/8 counter drop", "ip saddr 10.0.0.0/8 drop"],
  ["ip daddr != 10.1.2.3 reject"],
  ["ip saddr @blocked drop"],
  ["jump other"],
  ['log prefix "seen" drop', "log drop"],
  ["limit rate over 5/minute drop"],
] as const;

const iptablesRules = [
  ["-p udp --dport 4789 -j DROP", "udp dport 4789 drop"],
  ["-i docker0 ! -o docker0 -j ACCEPT", 'iifname "docker0" oifname != "docker0" accept'],
  ["-m set --match-set banned src -j DROP", "match-set banned src drop"],
  ["-m set ! --match-set allowed dst -j DROP", "! match-set allowed dst drop"],
  ["-s 10.8.0.0/13 -j DROP", "ip saddr 10.8.0.0/13 drop"],
] as const;

test("formats nft and iptables rules in nft syntax", () =>
  withNetns(1, ([host]) => {
    host.exec(
      "nft",
      `table ip mine { set blocked { type ipv4_addr; }; chain other { }; chain one { ${nftRules.map(([rule]) => rule).join("; ")}; }; }`,
    );
    for (const set of ["allowed", "banned"]) host.exec("ipset", "create", set, "hash:ip");
    for (const [rule] of iptablesRules) host.exec("iptables-nft", "-A", "FORWARD", ...rule.split(" "));
    const socket = host.netlink(NETLINK_NETFILTER);
    const textsOf = (table: string, chain: string) => {
      const name = { family: "ip", table } as const;
      const elementsOf = (set: string) =>
        nftables
          .listSets(socket, name)
          .filter((one) => one.set === set)
          .flatMap((one) => nftables.listElements(socket, one, one.type));
      return nftables
        .listRules(socket, name, chain)
        .map((rule) => nftables.ruleText(rule, elementsOf, (index) => ipsetName(host.path, index)));
    };
    assert.deepEqual(
      [...textsOf("mine", "one"), ...textsOf("filter", "FORWARD")],
      [...nftRules, ...iptablesRules].map((row) => row.at(-1)),
    );
  }));

test("distinguishes rules that rewrite a TCP option from rules that match one", () =>
  withNetns(1, ([host]) => {
    host.exec(
      "nft",
      "table ip mine { chain one { tcp option maxseg size set 1400; tcp option maxseg size 500 drop; }; }",
    );
    const rules = nftables.listRules(host.netlink(NETLINK_NETFILTER), { family: "ip", table: "mine" });
    assert.deepEqual(rules.map(nftables.ruleEffect), ["mangle", undefined]);
  }));
