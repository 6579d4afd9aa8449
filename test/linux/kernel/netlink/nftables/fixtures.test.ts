import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createTable,
  type Register,
  type TableDefinition,
} from "../../../../../src/linux/kernel/netlink/nftables/index.ts";
import { readCapture } from "./captures.ts";
import { decodeBatch, toMessages } from "./from-messages.ts";
import { dns, firewall, slots, vni } from "./rule-sets.ts";

const cases: readonly (readonly [string, TableDefinition])[] = [
  ["firewall", firewall],
  ["dns", dns],
  ["vni", vni],
  ["slots", slots],
];

for (const [name, definition] of cases) {
  test(`${name}: the table definition round-trips through netlink messages`, () => {
    assert.deepEqual(decodeBatch(toMessages(createTable(definition))).definition, definition);
  });
}

for (const [name, definition] of cases.filter(([name]) => name !== "slots")) {
  test(`${name}: weft's table definition matches the netlink messages recorded from nft`, () => {
    assert.deepEqual(decodeBatch(readCapture(name).messages).definition, definition);
  });
}

test("builds load balancing rules equivalent to those compiled by nft", () => {
  const sent = decodeBatch(readCapture("slots").messages).definition;
  const { out } = sent.chains;
  // The last rule uses symhash, which weft does not generate.
  assert.deepEqual(
    { ...sent.chains, out: { ...out, rules: out?.rules.slice(0, -1) } },
    {
      ...slots.chains,
      out: { ...slots.chains.out, rules: slots.chains.out?.rules.map(scratchAsNft) },
    },
  );
  assert.deepEqual(sent.sets.slots, slots.sets.slots);
  assert.deepEqual(sent.sets.multi, slots.sets.multi);
});

/** Renumbers the hash input register from weft's choice (4) to nft's (7). Either is valid. */
function scratchAsNft(rule: { readonly steps: readonly object[] }, index: number) {
  if (index !== 1) return rule;
  const moved = (register: Register) => (register === 4 ? 7 : register);
  const steps = rule.steps.map((step) => ({
    ...step,
    ...("into" in step ? { into: moved(step.into as Register) } : {}), // every `into` is a register
    ...("kind" in step && step.kind === "jhash" ? { from: 7 } : {}),
  }));
  return { ...rule, steps };
}

test("decodes set elements sent by nft", () => {
  assert.deepEqual(decodeBatch(readCapture("vni").messages).elements, {
    vnis: [{ key: [100] }, { key: [200] }],
  });
  assert.deepEqual(decodeBatch(readCapture("slots").messages).elements, {
    // The key is declared as `typeof ... jhash`, which weft doesn't model, so it decodes as raw bytes.
    aff: [{ key: ["0a0000010050000003000000"], data: ["10.1.0.1", 8080] }],
  });
  assert.deepEqual(decodeBatch(readCapture("language").messages).elements, {
    a: [
      { key: ["10.0.0.0/8"] },
      { key: [{ from: "192.168.0.1", to: "192.168.0.9" }] },
      { key: ["255.0.0.0/8"] },
    ],
    b: [{ key: ["br0", "10.1.0.0/16"] }, { key: ["br1", "10.2.0.1"] }],
    t: [{ key: ["1.2.3.4"], timeoutMs: 1_800_000 }],
    v: [
      { key: ["ipv4"], data: { verdict: "jump", chain: "foreign" } },
      { key: ["ipv6"], data: { verdict: "accept" } },
    ],
  });
});

test("round-trips every expression that nft sends, including types that weft does not support", () => {
  const { definition } = decodeBatch(readCapture("language").messages);
  const steps = Object.values(definition.chains).flatMap(({ rules }) => rules.flatMap((rule) => rule.steps));
  assert.deepEqual(
    steps.flatMap((step) => (step.kind === "unknown" ? [step.name] : [])),
    ["log", "redir", "dynset", "exthdr", "socket", "tproxy"],
  );
  assert.deepEqual(decodeBatch(toMessages(createTable(definition))).definition, definition);
});
