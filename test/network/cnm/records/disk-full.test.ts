import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { Controller, checkRecords, restoreRecords } from "../../../../src/network/cnm/index.ts";
import { smallDisk } from "../../../core/store/small-disk.ts";
import { temporaryDir } from "../../../core/store/temporary-dir.ts";
import { withNetns } from "../../../support/netns-fixture.ts";

test("rejects writes on a full disk, loses no records and keeps running", async (t) => {
  const disk = smallDisk(t, 512);
  await withNetns(1, async ([host]) => {
    const root = join(disk, "root");
    const options = { root, hostNetns: host.path, drivers: { bridge: {} } };
    let controller = await Controller.open(options);
    try {
      const network = await controller.createNetwork("bridge", "first");
      const sandbox = await controller.createSandbox("c1", { endpoints: [{ network }] });
      await controller.idle();
      fillDisk(disk);
      const own = controller.own("mine");
      const grow = () => own.transact((tx) => tx.put("large", "x".repeat(300_000)));
      await assert.rejects(grow, isFull);
      assert.equal(own.get("large"), undefined);
      // Create networks until the disk is full. The failed create must leave nothing behind.
      let created = 0;
      try {
        for (; ; created++)
          await controller.createNetwork("bridge", `n${created}`, { labels: { l: "x".repeat(8000) } });
      } catch (error) {
        assert.ok(isFull(error), String(error));
      }
      assert.equal(controller.networks().length, created + 1);
      assert.deepEqual(await controller.drift(), []);
      assert.equal(sandbox.endpoints().length, 1);
      await assert.rejects(controller.backup(join(disk, "backup")), isFull);
      const elsewhere = join(temporaryDir(t), "backup");
      await controller.backup(elsewhere);
      assert.ok((await checkRecords({ backup: elsewhere })).entries > created);
      rmSync(join(disk, "filler"));
      await controller.createNetwork("bridge", "after");
      await grow();
      await sandbox.delete();
      await controller.close();
      controller = await Controller.open(options);
      assert.equal(controller.networks().length, created + 2);
      assert.equal(controller.sandboxes().length, 0);
      assert.deepEqual(await controller.drift(), []);
    } finally {
      await controller.purge();
    }
    assert.deepEqual(readdirSync(disk), []);
  });
});

test("restoring a backup restores both the records and the host's network state", async (t) => {
  await withNetns(1, async ([host]) => {
    const dir = temporaryDir(t);
    const root = join(dir, "root");
    const backup = join(dir, "backup");
    const options = { root, hostNetns: host.path, drivers: { bridge: {} } };
    let controller = await Controller.open(options);
    try {
      await controller.createNetwork("bridge", "kept");
      await controller.backup(backup);
      await controller.network("kept").delete();
      await controller.createNetwork("bridge", "forgotten");
      await controller.idle();
      await assert.rejects(restoreRecords(backup, root), { code: "CONTROLLER_RUNNING" });
      await controller.close();
      const before = await checkRecords({ root });
      const { entries } = await restoreRecords(backup, root);
      assert.equal(entries, before.entries);
      assert.deepEqual(await checkRecords({ root }), await checkRecords({ backup }));
      controller = await Controller.open(options);
      assert.deepEqual(
        controller.networks().map(({ name }) => name),
        ["kept"],
      );
      assert.deepEqual(await controller.drift(), []);
      assert.deepEqual((await controller.network("kept").info()).state, "ready");
    } finally {
      await controller.purge();
    }
    assert.equal(existsSync(root), false);
  });
});

function isFull(error: unknown): boolean {
  return isWeftError(error, "DISK_FULL") && /Free up space and try again/.test(error.message);
}

function fillDisk(disk: string): void {
  const { bavail, bsize } = statfsSync(disk);
  writeFileSync(join(disk, "filler"), Buffer.alloc(bavail * bsize));
}
