import assert from "node:assert/strict";
import { test } from "node:test";
import { isForwarding } from "../../../src/linux/facts/index.ts";
import { FixedFacts } from "./fixed-facts.ts";

test("treats any non-zero IP forwarding sysctl as enabled", () => {
  const facts = new FixedFacts();
  assert.deepEqual([isForwarding(facts, 4), isForwarding(facts, 6)], [false, false]);
  facts.sysctls.set("net/ipv4/ip_forward", "1").set("net/ipv6/conf/all/forwarding", "2");
  assert.deepEqual([isForwarding(facts, 4), isForwarding(facts, 6)], [true, true]);
  facts.sysctls.clear();
  assert.equal(isForwarding(facts, 6), false, "a kernel without IPv6");
});

test("the fake host lists the interfaces that have forwarding enabled", () => {
  const facts = new FixedFacts();
  for (const name of ["eth1", "eth0.5", "lo", "all", "default"])
    facts.sysctls.set(`net/ipv4/conf/${name}/forwarding`, "1");
  facts.sysctls.set("net/ipv4/conf/eth2/forwarding", "0");
  assert.deepEqual(facts.linksWith(4, "forwarding"), ["eth0.5", "eth1"]);
  assert.deepEqual(facts.linksWith(6, "forwarding"), []);
});
