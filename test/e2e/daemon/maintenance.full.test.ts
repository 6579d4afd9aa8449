import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { LmdbStore } from "../../../src/core/store/index.ts";
import { hostSchema } from "../../../src/migrations/index.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const names = async ({ client }: TestDaemon) => (await client.networks()).map(({ Name }) => Name).sort();
const data = ({ root }: TestDaemon) => join(root, "store/data.mdb");

/** Asserts that `weft up` fails with a one-line error, and returns its stderr. */
async function startupError(daemon: TestDaemon): Promise<string> {
  const { status, stderr } = await daemon.weft("up", "--netns", daemon.netns.path, ...daemon.dirs);
  assert.equal(status, 1);
  assert.match(stderr, /^weft: [^\n]+\n$/);
  return stderr;
}

/** Simulates a supervisor restarting a daemon that was killed during startup. Returns its stderr. */
async function startupErrorAfterKill(daemon: TestDaemon): Promise<string> {
  writeFileSync(join(daemon.run, "starting"), "");
  const { status, stderr } = await daemon.weft("daemon", "--netns", daemon.netns.path, ...daemon.dirs);
  assert.equal(status, 1);
  return stderr;
}

suite("host maintenance", () => {
  test("weft drift --repair restores flushed nftables rules", () =>
    withDaemon(
      async (daemon) => {
        // Disable self-repair so that `drift --repair` has something to fix.
        const config = join(daemon.dir, "config.json");
        writeFileSync(config, JSON.stringify({ "weft-self-repair": false }));
        await daemon.start("--config", config);
        await daemon.ok(..."run -d --name web -p 8080:80 --rootfs / busybox sleep 1000".split(" "));
        assert.equal(await daemon.ok("drift"), "");
        const rules = daemon.netns.exec("nft", "list", "ruleset");
        daemon.netns.exec("nft", "flush", "ruleset");
        const found = await daemon.weft("drift");
        assert.equal(found.status, 1);
        assert.match(found.stdout, /missing +nft-table host inet weft/);
        assert.match(await daemon.ok("drift", "--repair"), /^repaired nft-table host inet weft$/m);
        assert.equal(await daemon.ok("drift"), "");
        assert.equal(daemon.netns.exec("nft", "list", "ruleset"), rules);
      },
      { started: false },
    ));

  test("re-enables IP forwarding on the host and on a bridge after another process disables it", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("network", "create", "--ipv6", "-o", "com.docker.network.bridge.name=front", "front");
      for (const key of ["ipv4.ip_forward", "ipv4.conf.front.forwarding", "ipv6.conf.all.forwarding"]) {
        daemon.netns.exec("sysctl", "-qw", `net.${key}=0`);
        await until(`${key} is re-enabled`, () => daemon.netns.exec("sysctl", "-n", `net.${key}`) === "1\n");
      }
    }));

  test("restores the daemon's database from an encrypted backup", () =>
    withDaemon(async (daemon) => {
      const backup = join(daemon.dir, "backup");
      await daemon.ok("network", "create", "before");
      await daemon.ok(..."run -d --name web --network before --rootfs / busybox sleep 1000".split(" "));
      const passphrase = join(daemon.dir, "passphrase");
      writeFileSync(passphrase, "correct horse\n");
      const encrypted = ["--passphrase-file", passphrase, backup];
      await daemon.ok("store", "backup", ...encrypted);
      await daemon.ok("network", "create", "after");
      const checked = JSON.parse(await daemon.ok("store", "check", ...daemon.dirs, "--format", "json"));
      assert.ok(checked.entries > 5);
      const running = await daemon.weft("store", "restore", ...daemon.dirs, ...encrypted);
      assert.equal(running.status, 1);
      assert.match(running.stderr, new RegExp(`pid ${daemon.pid}`));
      await daemon.kill("SIGTERM");
      await daemon.ok("store", "restore", ...daemon.dirs, ...encrypted);
      await daemon.start();
      assert.deepEqual(await names(daemon), ["before", "bridge", "host", "none"]);
      assert.deepEqual(await daemon.client.drift(), []);
      assert.equal((await daemon.client.container("web")).State.Running, true);
      for (const name of ["more", "and-more"]) await daemon.ok("network", "create", name);
      await daemon.kill("SIGTERM");

      const intact = join(daemon.dir, "whole");
      copyFileSync(data(daemon), intact);
      writeFileSync(data(daemon), Buffer.alloc(100_000, 7));
      assert.match(await startupError(daemon), /is not an LMDB database\. Restore from a backup$/m);
      writeFileSync(data(daemon), readFileSync(intact).subarray(0, 5000));
      assert.match(await startupError(daemon), /is truncated\. Restore from a backup$/m);
      // Corrupt the store in ways that only a full scan detects. Some of them crash the daemon inside LMDB.
      writeFileSync(data(daemon), readFileSync(intact).fill(7, 2 * 4096));
      assert.match(await startupError(daemon), /The database is corrupt\. Restore from a backup$/m);
      writeFileSync(data(daemon), readFileSync(intact).fill(0x55, 2 * 4096));
      assert.match(await startupError(daemon), /is corrupt\b.*\. Restore from a backup$/m);
      assert.match(
        await startupErrorAfterKill(daemon),
        /^weft: the store at \S+ is corrupt: .*Restore from a backup$/m,
      );
      const { status, stderr } = await daemon.weft("store", "check", ...daemon.dirs);
      assert.equal(status, 1);
      assert.match(stderr, /corrupt/);

      copyFileSync(intact, data(daemon));
      const later = {
        version: hostSchema.version + 1,
        migrations: [{ from: hostSchema.version, migrate: () => {} }],
      };
      const newerSchema = {
        ...hostSchema,
        ...later,
        migrations: [...hostSchema.migrations, ...later.migrations],
      };
      await (await LmdbStore.open({ path: join(daemon.root, "store"), schema: newerSchema })).close();
      assert.match(
        await startupError(daemon),
        /but this build only supports up to .*\. Upgrade to the weft version that wrote it, or later/,
      );
      copyFileSync(intact, data(daemon));
      await daemon.start();
    }));

  test("rejects changes on a full disk without losing data or stopping containers", () =>
    withDaemon(
      async (daemon) => {
        await daemon.ok("run", "-d", "--name", "web", "--rootfs", "/", "busybox", "sleep", "1000");
        fill(daemon.root);
        let created = 0;
        for (; ; created++) {
          const labels = { large: "x".repeat(20_000) };
          const full = await daemon.client.createNetwork({ Name: `n${created}`, Labels: labels }).then(
            () => undefined,
            (error: unknown) => error,
          );
          if (full === undefined) continue;
          assert.match(String(full), /no space|full/i);
          break;
        }
        assert.equal((await names(daemon)).length, 3 + created);
        const rejected = await daemon.weft(
          "run",
          "-d",
          "--name",
          "more",
          "-l",
          `l=${"x".repeat(20_000)}`,
          "--rootfs",
          "/",
          "true",
        );
        assert.equal(rejected.status, 125);
        assert.equal(await daemon.ok("exec", "web", "echo", "hello"), "hello");
        assert.match(await daemon.ok("ps"), /web/);
        await daemon.kill();
        await daemon.start();
        assert.equal((await names(daemon)).length, 3 + created);
        rmSync(join(daemon.root, "filler"));
        await daemon.ok("network", "create", "again");
        await daemon.ok("rm", "-f", "web");
      },
      {
        root: "disk/root",
        prepare: ({ dir }) => {
          const disk = join(dir, "disk");
          mkdirSync(disk);
          execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "tmpfs", disk]);
        },
      },
    ));
});

/** Fills the file system, leaving four blocks free. */
function fill(dir: string): void {
  const { bavail, bsize } = statfsSync(dir);
  writeFileSync(join(dir, "filler"), Buffer.alloc(Math.max(0, bavail - 4) * bsize));
}
