import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parseInterfaceAddress, resolverLink } from "../../../src/core/index.ts";
import { selectedAddresses } from "../../../src/linux/facts/index.ts";
import { FixedFacts } from "./fixed-facts.ts";

test("selects host addresses by IP, CIDR or interface name", () => {
  const facts = new FixedFacts();
  const own = [
    "127.0.0.1",
    "10.0.0.2",
    "10.0.0.1",
    "10.0.0.1",
    "10.0.1.1",
    "fd00::1",
    "fe80::1",
    "169.254.1.1",
    resolverLink.address,
  ];
  facts.localAddresses = own.map((text) => ({ address: parseAddress(text) }));
  facts.addresses.set("eth0", ["10.0.1.1/24", "fd00::1/64"].map(parseInterfaceAddress));
  for (const [selector, expected] of [
    ["10.0.0.0/24", "10.0.0.1,10.0.0.2"],
    ["10.0.0.2", "10.0.0.2"],
    ["10.0.0.3", ""],
    ["127.0.0.7", "127.0.0.7"],
    ["127.0.0.0/8", "127.0.0.1"],
    ["169.254.0.0/16", "169.254.1.1"],
    ["::1", ""],
    ["::/0", "fd00::1"],
    ["eth0", "10.0.1.1,fd00::1"],
    ["eth1", ""],
  ] as const)
    assert.equal(selectedAddresses(facts, selector).join(), expected, selector);
});
