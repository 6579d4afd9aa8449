import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parsePrefix } from "../../../src/core/index.ts";
import {
  overlapFindings,
  overlapWarnings,
  routedSubnets,
  shadowedDnsFindings,
} from "../../../src/diagnostics/doctor/overlap-findings.ts";
import { FixedFacts } from "../../linux/facts/fixed-facts.ts";
import { type World, withFakeHost } from "../../network/cnm/world.ts";

async function subnetsOf({ controller }: World) {
  const subnets = [{ subnet: "10.7.0.0/16" }, { subnet: "fd07::/64" }];
  await controller.createNetwork("bridge", "n1", { ipv6: true, ipam: { subnets } });
  return routedSubnets(controller.networks());
}

const routes: readonly (readonly [destination: string, table: number, expected: RegExp])[] = [
  ["10.8.0.0/24", 254, /^$/],
  ["0.0.0.0/1", 52, /^$/],
  ["10.7.9.0/24", 254, /^warning: .* the route to 10\.7\.9\.0\/24 via tun0, /],
  ["10.7.9.9/32", 255, /^warning: .* the address 10\.7\.9\.9\/32 on tun0/],
  ["fd07::9/128", 52, /^warning: .* the route to fd07::9\/128 via tun0 in table 52/],
  ["10.0.0.0/8", 52, /^warning: .* in table 52/],
  ["10.0.0.0/8", 254, /^note: subnet 10\.7\.0\.0\/16 overrides part of the route to 10\.0\.0\.0\/8/],
];

test("reports a network that overlaps a route in any routing table", () =>
  withFakeHost(async (world) => {
    const subnets = await subnetsOf(world);
    const facts = new FixedFacts();
    for (const [destination, table, expected] of routes) {
      facts.routes = [{ destination: parsePrefix(destination), table, link: "tun0", gateways: [] }];
      const findings = overlapFindings(facts, subnets, [], []);
      assert.match(findings.map(({ Level, Found }) => `${Level}: ${Found}`).join(), expected);
      const warnings = overlapWarnings(facts, world.controller.network("n1"), [], []);
      assert.equal(warnings.length, Number(expected.source.startsWith("^warning")));
      for (const { Check } of findings) assert.equal(Check, "addresses on n1");
    }
  }));

test("reports a container subnet that contains the IP of an external DNS server", () =>
  withFakeHost(async (world) => {
    const subnets = await subnetsOf(world);
    const hidden = shadowedDnsFindings(subnets, ["10.7.0.2", "10.8.0.2", "fd07::2"]);
    assert.deepEqual(
      hidden.map(({ Check, Level }) => `${Check} ${Level}`),
      ["addresses on n1 problem", "addresses on n1 problem"],
    );
    const facts = new FixedFacts();
    facts.resolvConfText = "nameserver 10.7.0.2";
    assert.equal(overlapFindings(facts, subnets, ["fd07::2"], []).length, 2);
    facts.localAddresses = [{ address: parseAddress("10.7.0.1") }];
    assert.deepEqual(overlapFindings(facts, subnets, [], []), [], "the DNS server may be a container");
    assert.match(
      overlapWarnings(facts, world.controller.network("n1"), [], []).join(),
      /^network n1: subnet 10\.7\.0\.0\/16 will make DNS server 10\.7\.0\.2 unreachable/,
    );
  }));
