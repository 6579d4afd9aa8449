import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parseMac } from "../../../src/core/index.ts";
import { addressFindings } from "../../../src/diagnostics/doctor/address-findings.ts";
import { FakeHostFacts } from "../../network/cnm/dry-run/fake-host.ts";
import { type World, withFakeHost } from "../../network/cnm/world.ts";

/** Returns the findings as `CHECK LEVEL: FOUND`. */
async function found({ bare, controller }: World): Promise<readonly string[]> {
  const findings = await addressFindings(bare.facts, controller);
  for (const { Advice } of findings) assert.notEqual(Advice, "");
  return findings.map(({ Check, Level, Found }) => `${Check} ${Level}: ${Found}`);
}

const factsOf = ({ bare: { facts } }: World) => {
  assert.ok(facts instanceof FakeHostFacts);
  return facts;
};

test("reports a network that has run out of addresses", () =>
  withFakeHost(async (world) => {
    const { controller } = world;
    const subnets = [{ subnet: "10.7.0.0/30" }];
    const network = await controller.createNetwork("bridge", "tiny", { ipam: { subnets } });
    assert.deepEqual(await found(world), []);
    await controller.createSandbox("c1", { endpoints: [{ network }] });
    assert.deepEqual(await found(world), [
      "addresses on tiny note: no free addresses in 10.7.0.0/30, so no more containers can connect",
    ]);
  }));

test("reports when the default address pools have no subnets left", () =>
  withFakeHost(
    async (world) => {
      assert.deepEqual(await found(world), []);
      await world.controller.createNetwork("bridge", "n1");
      assert.deepEqual(await found(world), ["address pools note: no subnets are available for new networks"]);
      assert.equal(world.controller.networks().length, 1);
    },
    { pools: [{ base: "10.7.0.0/24", size: 24 }] },
  ));

test("reports a container IP that another machine on the LAN is also using", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    const ipam = { subnets: [{ subnet: "10.7.0.0/24" }] };
    const create = (name: string, options = {}) =>
      controller.createNetwork("macvlan", name, { ipam, options: { parent: "eth0", ...options } });
    const network = await create("lan");
    await controller.createSandbox("c1", { endpoints: [{ network, ipv4Address: "10.7.0.9" }] });
    assert.deepEqual(await found(world), []);
    factsOf(world).inUse.set(parseAddress("10.7.0.9"), parseMac("52:54:00:00:00:01"));
    assert.deepEqual(await found(world), [
      "addresses on lan problem: 10.7.0.9 is also in use by another host (52:54:00:00:00:01) on eth0",
    ]);
    await controller.sandbox("c1").delete();
    await network.delete();
    const silent = await create("silent", { "weft.conflict_probe": "false" });
    await controller.createSandbox("c2", { endpoints: [{ network: silent, ipv4Address: "10.7.0.9" }] });
    assert.deepEqual(await found(world), []);
  }));
