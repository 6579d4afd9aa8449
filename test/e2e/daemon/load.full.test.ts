import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { assertHostMatches, inventoryOf } from "./host-inventory.ts";
import { containerName, createLoad, idleCommand, type LoadOptions, removeLoad } from "./load.ts";
import { withDaemon } from "./test-daemon.ts";

/** A scaled-down version of `npm run bench -- --only daemon`. */
const running: LoadOptions = { clients: 50, sandboxes: 50, networks: 2, command: idleCommand };
const stopped: LoadOptions = { ...running, clients: 200, sandboxes: 2000, started: false };
const bare: LoadOptions = { clients: 200, sandboxes: 300, networks: 3, firstPort: 20_000 };

suite("a daemon with many clients", () => {
  test(`${running.clients} clients start and remove containers concurrently`, () =>
    withDaemon(async (daemon) => {
      await createLoad(daemon, running);
      const inventory = await inventoryOf(daemon);
      assert.equal(inventory.sandboxes.filter(({ State }) => State.Running).length, running.sandboxes);
      await assertHostMatches(daemon, inventory);
      assert.equal((await daemon.ok("ps", "-q")).split("\n").length, running.sandboxes);
      await daemon.kill();
      await daemon.start();
      await assertHostMatches(daemon, inventory);
      await removeLoad(daemon, running);
      await assertHostMatches(daemon, await inventoryOf(daemon));
    }));

  test(`${bare.sandboxes} containers with published ports, created by ${bare.clients} clients, survive a daemon restart`, () =>
    withDaemon(async (daemon) => {
      await createLoad(daemon, bare);
      const inventory = await inventoryOf(daemon);
      await assertHostMatches(daemon, inventory);
      await daemon.kill("SIGTERM");
      await daemon.start();
      assert.deepEqual(await inventoryOf(daemon), inventory);
      assert.deepEqual(await daemon.client.drift(), []);
      await removeLoad(daemon, bare);
      await assertHostMatches(daemon, await inventoryOf(daemon));
    }));

  test(`lists each of ${stopped.sandboxes} stopped containers exactly once, before and after a restart`, () =>
    withDaemon(async (daemon) => {
      await createLoad(daemon, stopped);
      const expected = Array.from({ length: stopped.sandboxes }, (_, i) => containerName(i)).sort();
      const listed = async () => {
        const names = (await daemon.ok("ps", "-a", "--format", "{{.Names}}")).split("\n");
        return names.sort();
      };
      assert.deepEqual(await listed(), expected);
      assert.equal(await daemon.ok("ps", "-q"), "");
      await daemon.kill();
      await daemon.start();
      assert.deepEqual(await listed(), expected);
      await removeLoad(daemon, stopped);
      await assertHostMatches(daemon, await inventoryOf(daemon));
    }));
});
