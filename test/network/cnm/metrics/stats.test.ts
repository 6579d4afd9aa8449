import assert from "node:assert/strict";
import { test } from "node:test";
import { Controller } from "../../../../src/network/cnm/index.ts";
import { temporaryDir } from "../../../core/store/temporary-dir.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { onBoth } from "../world.ts";

onBoth("stats() reports operation and failure counts", async (world) => {
  const { controller } = world;
  const network = await controller.createNetwork("bridge", "net");
  await assert.rejects(controller.createNetwork("bridge", "net"));
  const sandbox = await controller.createSandbox("c1", { ports: ["8080:80"] });
  await sandbox.connect(network);
  await network.createEndpoint("e");
  await network.endpoint("e").delete();
  await controller.drift();
  const fake = await controller.dryRun();
  await fake.close();
  await world.settle();
  const { operations, kernel, ports, ...rest } = await controller.stats();
  const counts = Object.entries(operations).map(([verb, { count, failures }]) => [verb, count, failures]);
  assert.deepEqual(counts, [
    ["network create", 2, 1],
    ["sandbox create", 1, 0],
    ["sandbox connect", 1, 0],
    ["endpoint create", 1, 0],
    ["endpoint delete", 1, 0],
    ["drift", 1, 0],
    ["dry run", 1, 0],
  ]);
  assert.deepEqual(ports, { published: 2, lost: 0 });
  const repairs = { repairs: 0, repairedObjects: 0, failures: 0 };
  assert.deepEqual(rest, { running: 0, background: 0, repairs });
  assert.equal(kernel.batches.failures, 0);
  assert.equal(kernel.rejected, 0);
  assert.ok(kernel.changes > kernel.batches.count && kernel.batches.count > 0);
  assert.equal(kernel.reads.count > 0, true);
  await controller.close();
  assert.equal((await controller.stats()).running, 0);
  await world.open();
});

test("reports DNS and port proxy statistics while the controller is running", async (t) => {
  await withNetns(1, async ([host]) => {
    const controller = await Controller.open({ root: `${temporaryDir(t)}/root`, hostNetns: host.path });
    try {
      const { dns, ports } = await controller.stats();
      assert.equal(dns?.sandboxes, 0);
      assert.equal(ports.proxies?.ports, 0);
    } finally {
      await controller.purge();
    }
    assert.equal((await controller.stats()).dns, undefined);
  });
});
