import assert from "node:assert/strict";
import { test } from "node:test";
import { LinuxFacts } from "../../../src/linux/facts/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { withNetns } from "../../support/netns-fixture.ts";

// Tests cannot create a NIC, so use a VLAN link, which also counts as a physical port.
needsKernel("802.1Q");

test("a bridge with a physical port is an uplink, even without a default route", () =>
  withNetns(["host"], ({ host }) => {
    const ip = (line: string) => host.exec("ip", ...line.split(" "));
    for (const bridge of ["lan0", "docker0"]) ip(`link add ${bridge} type bridge`);
    ip("link add port0 master docker0 type veth peer name card0");
    ip("link add link card0 name card0.3 master lan0 type vlan id 3");
    using facts = new LinuxFacts(host.path);
    assert.deepEqual(facts.uplinkBridges(), ["lan0"]);
  }));
