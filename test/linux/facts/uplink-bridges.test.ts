import assert from "node:assert/strict";
import { test } from "node:test";
import { LinuxFacts } from "../../../src/linux/facts/index.ts";
import { isPhysicalPort } from "../../../src/linux/facts/uplink-bridges.ts";
import { linkGroup } from "../../../src/linux/kernel/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";

test("treats NICs, bonds and VLANs as physical interfaces, but not veths or tunnels", () => {
  const isPhysical = (name: string) => isPhysicalPort({ kind: { kind: "other", name } });
  const physical = ["bond", "team", "vlan", "dsa"];
  assert.ok(isPhysicalPort({}));
  assert.deepEqual([...physical, "veth", "tun", "vxlan"].filter(isPhysical), physical);
});

test("a third-party bridge is an uplink if it has the IPv4 or IPv6 default route", () =>
  withNetns(["host"], ({ host }) => {
    const ip = (line: string) => host.exec("ip", ...line.split(" "));
    for (const bridge of ["four", "six", "docker0"]) ip(`link add ${bridge} up type bridge`);
    ip("link add port master docker0 type veth peer name other");
    ip("link set port up");
    using facts = new LinuxFacts(host.path);
    assert.deepEqual(facts.uplinkBridges(), []);
    ip("-4 route add default dev four");
    ip("-6 route add default dev six");
    assert.deepEqual(facts.uplinkBridges(), ["four", "six"]);
    ip(`link set six group ${linkGroup}`);
    assert.deepEqual(facts.uplinkBridges(), ["four"]);
  }));
