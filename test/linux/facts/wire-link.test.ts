import assert from "node:assert/strict";
import { test } from "node:test";
import { LinuxFacts } from "../../../src/linux/facts/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { RawLink } from "../../support/packets/index.ts";

test("wireLink() reports why a link is promiscuous: a bridge, the promisc flag or a packet capture", async () => {
  await withNetns(["host"], async ({ host }) => {
    host.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0p");
    host.exec("ip", "link", "add", "br0", "type", "bridge");
    using facts = new LinuxFacts(host.path);
    const state = () => {
      const { promiscuity, promiscuousFlag, master, wireless } = facts.wireLink("eth0") ?? {};
      return { promiscuity, promiscuousFlag, master, wireless };
    };
    const baseline = { promiscuity: 0, promiscuousFlag: false, master: undefined, wireless: undefined };
    assert.deepEqual(state(), baseline);
    host.exec("ip", "link", "set", "eth0", "master", "br0");
    assert.deepEqual(state(), { ...baseline, promiscuity: 1, master: "br0" });
    host.exec("ip", "link", "set", "eth0", "promisc", "on");
    assert.deepEqual(state(), { ...baseline, promiscuity: 2, promiscuousFlag: true, master: "br0" });
    const raw = RawLink.open(host.path, "eth0");
    assert.equal(state().promiscuity, 3);
    await raw.close();
    host.exec("ip", "link", "set", "eth0", "nomaster", "promisc", "off");
    assert.deepEqual(state(), baseline);
    assert.equal(facts.wireLink("eth9"), undefined);
    assert.deepEqual(facts.hardwareLinks(), [], "veth pairs and bridges are not hardware");
  });
});
