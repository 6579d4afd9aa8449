import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parseMac } from "../../../../src/core/index.ts";
import type { Network } from "../../../../src/network/cnm/index.ts";
import { FixedFacts } from "../../../linux/facts/fixed-facts.ts";
import { withFakeHost } from "../world.ts";

const ipam = { subnets: [{ subnet: "10.66.0.0/24" }] };
const addressOf = async (network: Network, name: string, options = {}) =>
  (await network.createEndpoint(name, options)).record().addresses[0]?.address;

test("assigns a reserved address only to an endpoint that requests it explicitly", () =>
  withFakeHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app", { ipam });
    const [taken, released] = [await network.reserveAddress(4), await network.reserveAddress(4)];
    assert.deepEqual([taken.address, await addressOf(network, "any")], ["10.66.0.2/24", "10.66.0.4/24"]);
    await assert.rejects(network.reserveAddress(4, parseAddress("10.66.0.2")), { code: "ADDRESS_IN_USE" });
    assert.equal(await addressOf(network, "named", { ipv4Address: "10.66.0.2" }), taken.address);
    await assert.rejects(addressOf(network, "again", { ipv4Address: "10.66.0.2" }), {
      code: "ADDRESS_IN_USE",
    });
    await taken.release();
    await released.release();
    assert.equal(await addressOf(network, "next"), released.address);
    await released.release();
    assert.equal(await addressOf(network, "last"), "10.66.0.5/24");
  }));

test("a reservation can be released after its network is deleted", () =>
  withFakeHost(async (world) => {
    const network = await world.controller.createNetwork("bridge", "app", { ipam });
    const reservation = await network.reserveAddress(4);
    await network.delete();
    await world.settle();
    await reservation.release();
  }));

test("an ipvlan reservation skips addresses in use on the LAN and has no MAC address", () =>
  withFakeHost(async ({ controller, hand, bare: { facts } }) => {
    assert.ok(facts instanceof FixedFacts);
    hand.addUplink("lan0");
    facts.inUse.set(parseAddress("10.66.0.1"), parseMac("02:00:00:00:00:09"));
    const network = await controller.createNetwork("ipvlan", "lan", { ipam, options: { parent: "lan0" } });
    const { address, macAddress } = await network.reserveAddress(4);
    assert.deepEqual([address, macAddress], ["10.66.0.2/24", undefined]);
  }));

test("rejects a duplicate endpoint ID", () =>
  withFakeHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app");
    const { id } = await network.createEndpoint("first");
    await assert.rejects(network.createEndpoint("second", { id }), { code: "ENDPOINT_EXISTS" });
  }));
