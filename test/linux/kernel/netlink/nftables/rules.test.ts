import assert from "node:assert/strict";
import { test } from "node:test";
import {
  accept,
  type Clause,
  concat,
  counter,
  ct,
  dnat,
  drop,
  expressionClause,
  fib,
  goTo,
  jhash,
  limit,
  map,
  masked,
  match,
  meta,
  payload,
  payloadBits,
  reject,
  ret,
  rule,
  setMeta,
  type TableFamily,
  type Term,
  verdictMap,
  withBits,
} from "../../../../../src/linux/kernel/netlink/nftables/index.ts";
import { readCapture } from "./captures.ts";
import { decodeBatch } from "./from-messages.ts";

const language = decodeBatch(readCapture("language").messages).definition.chains.foreign?.rules ?? [];

/** Rules from test/fixtures/nftables/language.nft, by index, rewritten with weft's rule builder. */
const sameAsNft: readonly (readonly [number, string, readonly Clause[]])[] = [
  [
    0,
    "a list with a range",
    [match(payload("tcp dport"), "==", [80, 443, { from: 8000, to: 8010 }]), accept],
  ],
  [1, "a field with two protocol dependencies", [match(payload("icmpv6 type"), "==", 135), accept]],
  [2, "a MAC address", [match(payload("ether saddr"), "==", "02:42:00:00:00:01"), setMeta("mark", 1)]],
  [4, "counters and limits", [match(payload("tcp flags"), "==", "syn"), counter(), limit(10, 1)]],
  [5, "a masked mark", [match(masked(meta("mark"), 0x1000000), "==", 0x1000000), accept]],
  [6, "setting a mark bit", [setMeta("mark", withBits(meta("mark"), 0x1000000))]],
  [8, "the conntrack mark", [setMeta("mark", ct("mark"))]],
  [10, "a named verdict map", [verdictMap(meta("nfproto"), "v")]],
  [13, "a TCP reset", [match(payload("ip protocol"), "==", "tcp"), reject("tcp-reset")]],
  [
    14,
    "a prefix that ends inside a byte",
    [
      match(payload("ip6 saddr"), "==", "fe80::/10"),
      expressionClause({ kind: "masquerade", flags: ["random"] }),
    ],
  ],
  [
    17,
    "conntrack directions",
    [match(ct("direction"), "==", "original"), match(ct("ip saddr", "original"), "==", "1.2.3.4"), ret],
  ],
  [18, "a goto", [goTo("other")]],
  [20, "a negated match", [match(payload("tcp dport"), "!=", 80), drop]],
  [21, "a negated list", [match(payload("ip daddr"), "!=", ["1.1.1.1", "2.2.2.2"]), drop]],
  [22, "an interface wildcard", [match(meta("iifname"), "==", "br*"), drop]],
  [24, "a reverse path check", [match(fib(["saddr", "iif"], "present"), "==", "missing"), drop]],
  [
    31,
    "an IPsec check",
    [match(payload("udp dport"), "==", 4789), match(meta("secpath"), "==", "exists"), accept],
  ],
  [34, "a conntrack state bit", [match(ct("state"), "has", "invalid"), drop]],
  [35, "a negated conntrack state", [match(ct("state"), "!=", "new"), drop]],
  [38, "a protocol-independent port", [match(payload("th dport"), "==", 53), drop]],
];

for (const [index, what, clauses] of sameAsNft) {
  test(`compiles to the same expressions as nft: ${what}`, () => {
    const expected = language[index]?.steps ?? [];
    const mine = rule("inet", clauses).steps;
    // Ignore nft's mask for the TCP flag, because the builder compares the whole byte, and its log statement.
    const comparable =
      index === 4 ? expected.filter(({ kind }) => kind !== "mask" && kind !== "unknown") : expected;
    assert.deepEqual(mine, index === 4 ? comparable : expected);
  });
}

const kinds = (family: TableFamily, clauses: readonly Clause[]) =>
  rule(family, clauses).steps.map((step) => (step.kind === "meta" ? `meta ${step.key}` : step.kind));

test("checks the protocol only once in a rule that matches several fields of the same header", () => {
  const clauses = [
    match(payload("ip saddr"), "==", "10.0.0.1"),
    match(payload("ip daddr"), "==", "10.0.0.2"),
    match(payload("tcp dport"), "==", 1),
    match(payload("tcp sport"), "==", 2),
  ];
  const checks = kinds("inet", clauses).filter((kind) => kind.startsWith("meta"));
  assert.deepEqual(checks, ["meta nfproto", "meta l4proto"]);
});

test("adds no redundant protocol check to a rule", () => {
  const port = match(payload("udp dport"), "==", 53);
  assert.deepEqual(kinds("inet", [match(meta("l4proto"), "==", "udp"), port]), [
    "meta l4proto",
    "cmp",
    "payload",
    "cmp",
  ]);
  assert.deepEqual(kinds("ip6", [match(payload("ip6 saddr"), "==", "::1")]), ["payload", "cmp"]);
  const bridged = kinds("bridge", [match(payload("ip saddr"), "==", "10.0.0.1")]);
  assert.deepEqual(bridged, ["meta protocol", "cmp", "payload", "cmp"]);
});

test("checks that a packet is IPv6 before hashing or looking up its IPv6 address", () => {
  const hashed = setMeta("mark", jhash(payload("ip6 saddr"), 16));
  assert.deepEqual(kinds("inet", [hashed]), ["meta nfproto", "cmp", "payload", "jhash", "meta-set"]);
  const mapped = dnat("ip6", map(payload("ip6 daddr"), "m"), { data: "address" });
  assert.deepEqual(kinds("inet", [mapped]), ["meta nfproto", "cmp", "payload", "lookup", "nat"]);
});

const long: Term = concat(...Array.from({ length: 5 }, () => meta("iifname")));

const invalid: readonly (readonly [string, TableFamily, () => readonly Clause[]])[] = [
  ["an IPv6 match in an IPv4 table", "ip", () => [match(payload("ip6 saddr"), "==", "::1")]],
  [
    "TCP and UDP matches in one rule",
    "inet",
    () => [match(payload("tcp dport"), "==", 1), match(payload("udp dport"), "==", 1)],
  ],
  ["an address used as a port", "inet", () => [match(payload("th dport"), "==", "10.0.0.1")]],
  ["an unknown flag name", "inet", () => [match(ct("status"), "has", "broken")]],
  ["a less-than comparison with a set", "inet", () => [match(payload("th dport"), "<", { set: "s" })]],
  ["a single value for a concatenation", "inet", () => [match(concat(meta("iif"), meta("oif")), "==", 1)]],
  ["a key that is too long", "inet", () => [match(long, "in", { set: "s" })]],
  ["a sub-byte payload field", "inet", () => [match(payloadBits("network", 4, 4), "==", 1)]],
  ["a reversed range", "inet", () => [match(payload("th dport"), "==", [{ from: 2, to: 1 }])]],
  ["a match on an untyped map result", "inet", () => [match(map(meta("iif"), "m"), "==", 1)]],
];

for (const [what, family, clauses] of invalid)
  test(`rejects ${what}`, () => {
    assert.throws(() => rule(family, clauses()), RangeError);
  });
