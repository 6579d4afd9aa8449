import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { hostNetns, type KernelObject } from "../../../src/linux/kernel/index.ts";
import { nftables } from "../../../src/linux/kernel/netlink/index.ts";
import { NETLINK_NETFILTER } from "../../../src/linux/kernel/netlink/socket.ts";
import { Journal, Reconciler } from "../../../src/linux/reconciler/index.ts";
import { nodeGuardObjects } from "../../../src/network/drivers/firewall/overlay-guard.ts";
import { element, hostTable } from "../../../src/network/drivers/firewall/table.ts";
import { element as policyElement, policySection } from "../../../src/network/policy-rules/tables.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { wanted } from "../reconciler/objects.ts";
import { onLinux } from "./native/on-linux.ts";

const own = parseAddress("192.0.2.1");
const bridge: KernelObject = { kind: "link", netns: hostNetns, name: "br0", spec: { type: "bridge" } };
const plans = {
  network: wanted(bridge, hostTable, element("ifs", ["br0"])),
  overlay: wanted(...nodeGuardObjects({ port: 4789, own, all: [own] }, [])),
  policy: wanted(hostTable, policySection, policyElement("bridges", ["br0"])),
};

function withSections(work: (reconciler: Reconciler, host: TestNetns) => Promise<void>): Promise<void> {
  return onLinux(async ({ kernel, host }) => {
    const reconciler = new Reconciler({ kernel, journal: new Journal(new MemoryStore()), handlers: [] });
    await reconciler.change(new Map(Object.entries(plans)));
    await work(reconciler, host);
    assert.deepEqual(await reconciler.drift(), []);
  });
}

test("removes and adds a section without touching the rest of the table", () =>
  withSections(async (reconciler, host) => {
    const forward = () => host.exec("nft", "--handle", "list chain inet weft forward");
    const before = forward();
    for (const section of ["overlay", "policy"] as const) {
      await (await reconciler.change(new Map([[section, []]]))).removed;
      assert.doesNotMatch(host.exec("nft", "list ruleset"), new RegExp(`(set |@)${section}/`));
      assert.deepEqual(await reconciler.drift(), []);
      await reconciler.change(new Map([[section, plans[section]]]));
    }
    assert.equal(forward(), before);
  }));

for (const damage of [
  "flush chain inet weft forward",
  "flush chain inet weft policy/forward",
  "insert rule inet weft overlay/input accept",
  "flush chain inet weft overlay/fragments; delete chain inet weft overlay/fragments",
  "flush set inet weft policy/bridges",
  "flush table inet weft",
  "flush ruleset",
])
  test(`repairs "${damage}" in one transaction`, () =>
    withSections(async (reconciler, host) => {
      host.exec("nft", damage);
      assert.notDeepEqual(await reconciler.drift(), []);
      host.exec("ip", "link", "delete", "br0"); // recreating a link must not split the transaction
      const socket = host.netlink(NETLINK_NETFILTER);
      const before = nftables.getGeneration(socket);
      assert.deepEqual((await reconciler.sync()).failures, []);
      assert.equal(nftables.getGeneration(socket), before + 1);
    }));

for (const chain of ["forward", "policy/forward"])
  test(`keeps learned addresses and the sets that user rules refer to when it repairs ${chain}`, () =>
    withSections(async (reconciler, host) => {
      host.exec("nft", "add rule inet weft user ip saddr @overlay/nodes4 iifname @policy/bridges counter");
      host.exec("nft", "add element inet weft policy/learnt4 { 1:2 . 203.0.113.1 . 10.0.0.2 }");
      host.exec("nft", `add element inet weft policy/bridges { stale }; flush chain inet weft ${chain}`);
      assert.deepEqual((await reconciler.syncRules()).failures, []);
      assert.match(host.exec("nft", "list set inet weft policy/learnt4"), /203\.0\.113\.1/);
    }));

test("wakes a dormant table", () =>
  withSections(async (reconciler, host) => {
    host.exec("nft", "add table inet weft { flags dormant; }");
    await reconciler.syncRules();
  }));

test("removes a section whose table is already gone", () =>
  withSections(async (reconciler, host) => {
    host.exec("nft", "flush ruleset");
    await (await reconciler.change(new Map([["policy", []]]))).removed;
    await reconciler.sync();
  }));
