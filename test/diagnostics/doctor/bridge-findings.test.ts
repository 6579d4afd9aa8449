import assert from "node:assert/strict";
import { test } from "node:test";
import { type IpAddress, parseInterfaceAddress } from "../../../src/core/index.ts";
import { arpFindings, bridgeRouteFindings } from "../../../src/diagnostics/doctor/bridge-findings.ts";
import { routedSubnets } from "../../../src/diagnostics/doctor/overlap-findings.ts";
import { withFakeHost } from "../../network/cnm/world.ts";

test("reports a missing or incorrect host route to a bridge network", () =>
  withFakeHost(async ({ controller }) => {
    const subnets = [{ subnet: "10.7.0.0/16" }, { subnet: "fd07::/64" }];
    const network = await controller.createNetwork("bridge", "n1", { ipv6: true, ipam: { subnets } });
    const bridge = network.status().interfaceName;
    const found = (
      four: string | undefined,
      six: string | undefined,
      own = ["10.7.0.1/16", "fd07::1/64"],
    ) => {
      const facts = {
        addressesOn: () => own.map(parseInterfaceAddress),
        linkTo: (address: IpAddress) => (address.includes(":") ? six : four),
      };
      return bridgeRouteFindings(facts, routedSubnets([network])).map(({ Found }) => Found.split(",")[0]);
    };
    assert.deepEqual(found("tun0", "tun0"), [], "the network has no containers");
    await controller.createSandbox("box", { endpoints: [{ network }] });
    assert.deepEqual(found(bridge, bridge), []);
    assert.deepEqual(found("tun0", bridge), ["the host routes traffic for 10.7.0.2 via tun0"]);
    assert.deepEqual(found(bridge, undefined), ["the host has no route to fd07::2"]);
    assert.deepEqual(found("tun0", undefined, []), [], "the host has no address on the network");
  }));

test("reports a network whose bridge ignores all ARP requests", () =>
  withFakeHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "n1", { ipv6: true });
    const bridge = network.status().interfaceName;
    const advice = (all: number, own: number, docker?: number) => {
      const levels = new Map([
        ["all", all],
        [bridge, own],
        ["docker_gwbridge", docker],
      ]);
      const facts = { sysctl: (key: string) => levels.get(key.split("/")[3])?.toString() };
      return arpFindings(facts, routedSubnets([network])).map(({ Advice }) => Advice.split(",")[0]);
    };
    assert.deepEqual(advice(8, 8), [], "the network has no containers");
    await controller.createSandbox("box", { endpoints: [{ network }] });
    for (const harmless of [0, 1, 2, 3]) assert.deepEqual(advice(harmless, harmless), []);
    assert.deepEqual(advice(8, 1), ["run sysctl -w net/ipv4/conf/all/arp_ignore=0"]);
    assert.deepEqual(advice(0, 0, 8), ["run sysctl -w net/ipv4/conf/docker_gwbridge/arp_ignore=0"]);
    assert.deepEqual(advice(0, 8), [`run sysctl -w net/ipv4/conf/${bridge}/arp_ignore=0`]);
  }));
