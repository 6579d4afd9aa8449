import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { bridgeOption } from "../../src/drivers/index.ts";
import { Controller } from "../../src/index.ts";
import { unmountPrivateFolder } from "../../src/kernel/index.ts";
import { type TestNetns, withNetns } from "../netns-fixture.ts";
import { setSysctl } from "./uplink.ts";

const card = "up2";

/** Returns the host settings that a network with a parent interface modifies. */
function stateOf(host: TestNetns) {
  const [link] = JSON.parse(host.exec("ip", "-json", "link", "show", "dev", card)) as readonly {
    readonly flags: readonly string[];
    readonly master?: string;
  }[]; // ip -json
  const forwards = host.exec("busybox", "cat", "/proc/sys/net/ipv4/ip_forward").trim();
  return { isUp: link?.flags.includes("UP"), master: link?.master, forwards };
}

/** Simulates a freshly booted machine, with its NIC present but down and forwarding off. */
function begin(host: TestNetns): void {
  host.exec("ip", "link", "add", card, "type", "veth", "peer", "name", "far");
  host.exec("ip", "link", "set", "far", "up");
}

/** A reboot is simulated by opening the same store in a different network namespace. */
test("does not restore host settings that were saved before a reboot", () =>
  withNetns(["before", "after"], async ({ before, after }) => {
    const folder = mkdtempSync(join(realpathSync(tmpdir()), "weft-boot-"));
    const openOn = (host: TestNetns) =>
      Controller.open({ root: join(folder, "root"), hostNetns: host.path, selfRepair: false });
    const lent = { isUp: true, master: "brnet", forwards: "1" };
    try {
      begin(before);
      begin(after);
      const former = stateOf(before);
      const make = (controller: Controller) =>
        controller.createNetwork("bridge", "lan", {
          options: { [bridgeOption.name]: "brnet", [bridgeOption.parent]: card },
          ipam: { subnets: [{ subnet: "192.168.57.0/24", gateway: "192.168.57.11" }] },
        });
      const removeAll = async (controller: Controller) => {
        for (const network of controller.networks()) await network.delete();
        await controller.idle();
      };
      const first = await openOn(before);
      await make(first);
      assert.deepEqual(stateOf(before), lent);
      await first.close();
      // Within one boot, the settings are restored even if a later controller removes the network.
      const second = await openOn(before);
      await removeAll(second);
      assert.deepEqual(stateOf(before), former);
      await make(second);
      await second.close();

      // The operator configures the next boot to bring the NIC up and enable forwarding.
      after.exec("ip", "link", "set", card, "up");
      setSysctl(after, "net/ipv4/ip_forward", "1");
      const own = stateOf(after);
      const third = await openOn(after);
      assert.deepEqual(stateOf(after), lent);
      await removeAll(third);
      assert.deepEqual(stateOf(after), own);
      await third.purge();
      await third.close();
    } finally {
      unmountPrivateFolder(join(folder, "root", "run"));
      rmSync(folder, { recursive: true, force: true });
    }
  }));
