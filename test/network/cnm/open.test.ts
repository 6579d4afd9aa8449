import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { isWeftError } from "../../../src/core/index.ts";
import { LmdbStore } from "../../../src/core/store/index.ts";
import { isMountPoint, unmountPrivateDir } from "../../../src/linux/kernel/netns.ts";
import { Controller, type ControllerEvent } from "../../../src/network/cnm/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";

/** Runs `body` with a temporary directory for controller roots, then unmounts and deletes it. */
async function withDir(body: (dir: string) => Promise<void>): Promise<void> {
  const dir = mkdtempSync(join(realpathSync(tmpdir()), "weft-open-"));
  try {
    await body(dir);
  } finally {
    for (const name of readdirSync(dir)) unmountPrivateDir(join(dir, name, "run"));
    rmSync(dir, { recursive: true, force: true });
  }
}

interface OpenResult {
  readonly open?: boolean;
  readonly code?: string;
  readonly message?: string;
}

/** Opens a controller in another process. Returns the process and its result. */
async function openInChild(root: string, netns: string, user = "0") {
  const program = fileURLToPath(new URL("./open-program.ts", import.meta.url));
  const child = spawn(process.execPath, [program, root, netns, user], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [line] = await once(createInterface({ input: child.stdout }), "line");
  const result = JSON.parse(String(line)) as OpenResult; // output of open-program.ts
  return { child, result };
}

async function kill(child: ChildProcess): Promise<void> {
  const ended = once(child, "exit");
  if (child.exitCode === null && child.signalCode === null) {
    child.kill("SIGKILL");
    await ended;
  }
}

test("refuses to start a second controller and reports the running controller's PID", () =>
  withDir((dir) =>
    withNetns(2, async ([host, other]: readonly [TestNetns, TestNetns]) => {
      const root = join(dir, "a");
      const { child, result } = await openInChild(root, host.path);
      try {
        assert.deepEqual(result, { open: true });
        const pid = String(child.pid);
        await assert.rejects(Controller.open({ root: join(dir, "b"), hostNetns: host.path }), (error) => {
          assert.ok(isWeftError(error, "CONTROLLER_RUNNING"));
          assert.equal(
            error.message,
            `another controller (pid ${pid}) is already running in the host namespace`,
          );
          return true;
        });
        await assert.rejects(Controller.open({ root, hostNetns: other.path }), (error) => {
          assert.ok(isWeftError(error, "CONTROLLER_RUNNING"));
          assert.equal(error.message, `root directory ${root} is in use by another controller (pid ${pid})`);
          return true;
        });
      } finally {
        await kill(child);
      }
      // Once the first controller is dead, the next one adopts its network.
      const controller = await Controller.open({ root, hostNetns: host.path });
      assert.deepEqual(await controller.drift(), []);
      assert.equal(controller.network("of-the-other").driver, "bridge");
      await controller.purge();
      assert.ok(!existsSync(root));
      assert.equal(host.exec("nft", "list", "ruleset"), "");
    }),
  ));

test("open fails without root privileges and creates nothing", () =>
  withDir((dir) =>
    withNetns(1, async ([host]) => {
      const root = join(dir, "a");
      const { child, result } = await openInChild(root, host.path, "65534");
      await kill(child);
      assert.equal(result.code, "ROOT_REQUIRED");
      assert.match(result.message ?? "", /^weft needs root/);
      assert.ok(!existsSync(root));
    }),
  ));

test("rejects a store written by a newer version and leaves it unchanged", () =>
  withDir((dir) =>
    withNetns(1, async ([host]) => {
      const root = join(dir, "a");
      const path = join(root, "store");
      mkdirSync(root);
      const newer = { path, schema: { version: 99, migrations: [] } };
      const store = await LmdbStore.open(newer);
      await store.transact((transaction) => transaction.put("networks/x", { future: true }));
      await store.close();
      for (let i = 0; i < 2; i++) {
        await assert.rejects(Controller.open({ root, hostNetns: host.path }), (error) => {
          assert.ok(isWeftError(error, "SCHEMA_NEWER"), String(error));
          assert.match(error.message, /format 99, but this build only supports up to \d+/);
          return true;
        });
      }
      assert.ok(!isMountPoint(join(root, "run")));
      const again = await LmdbStore.open(newer);
      assert.deepEqual(again.get("networks/x"), { future: true });
      assert.equal(again.revision, 1);
      await again.close();
    }),
  ));

test("rejects a relative root directory or a missing network namespace", () =>
  withDir(async (dir) => {
    await assert.rejects(Controller.open({ root: "relative" }), (error) =>
      isWeftError(error, "INVALID_OPTION"),
    );
    await assert.rejects(
      Controller.open({ root: join(dir, "a"), hostNetns: join(dir, "nothing") }),
      (error) => isWeftError(error, "KERNEL") && error.message.includes("ENOENT"),
    );
  }));

test("reports a bridge that cannot be restored at startup", () =>
  withDir((dir) =>
    withNetns(1, async ([host]) => {
      const root = join(dir, "a");
      const options = { root, hostNetns: host.path };
      const first = await Controller.open(options);
      const network = await first.createNetwork("bridge", "net", {
        options: { "com.docker.network.bridge.name": "mine" },
      });
      await first.close();
      host.exec("ip", "link", "delete", "mine");
      host.exec("ip", "link", "add", "mine", "type", "bridge"); // a foreign bridge with the same name
      const events: ControllerEvent[] = [];
      const second = await Controller.open({ ...options, onEvent: (event) => events.push(event) });
      const [event] = events;
      assert.ok(event?.event === "restore-failed" && event.what === "link host mine", JSON.stringify(events));
      assert.match(String(event.error), /EEXIST/);
      host.exec("ip", "link", "delete", "mine");
      assert.deepEqual(await second.repair(), []);
      assert.deepEqual(await second.drift(), []);
      assert.equal(second.network("net").id, network.id);
      await second.purge();
    }),
  ));

test("open fails if an existing network's driver is missing, and leaves the network intact", () =>
  withDir((dir) =>
    withNetns(1, async ([host]) => {
      const options = { root: join(dir, "a"), hostNetns: host.path };
      const first = await Controller.open(options);
      const network = await first.createNetwork("bridge", "net");
      await first.createSandbox("c1", { endpoints: [{ network }] });
      await first.close();
      // Compare only the names, because the state of a bridge can change on its own.
      const links = () => host.exec("ip", "-br", "link").replaceAll(/ .*/g, "");
      const before = links();
      await assert.rejects(Controller.open({ ...options, drivers: { host: {} } }), (error) => {
        assert.ok(isWeftError(error, "DRIVER_NOT_FOUND"), String(error));
        assert.match(
          error.message,
          /^network net requires driver "bridge"\. Open the controller with the required drivers/,
        );
        return true;
      });
      assert.equal(links(), before);
      const second = await Controller.open(options);
      assert.deepEqual(await second.drift(), []);
      await second.purge();
    }),
  ));
