import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { WeftProcess } from "../../cli/weft-program.ts";
import { withHost } from "../../docs/docs-host.ts";
import { withDaemon } from "./test-daemon.ts";

suite("weft down --purge safeguards", () => {
  test("does not delete the default directories when -H, --root or --run points elsewhere", () =>
    // Use a private /var/lib and /run, because a regression would delete the real directories.
    withHost(async ({ "": shell }) => {
      await shell?.type("mkdir /var/lib/weft /run/weft");
      for (const [line, socket] of [
        ["-H /no/such.sock down --purge -f", "/no/such.sock"],
        ["-H /no/such.sock down --purge -f --root /srv", "/no/such.sock"],
        ["down --purge -f --root /srv", "/run/weft/weft.sock"],
        ["down --purge -f --run /srv", "/srv/weft.sock"],
      ]) {
        assert.deepEqual(await shell?.type(`weft ${line}`), {
          status: 1,
          printed: `weft: no daemon is running at ${socket}. Specify the directories to purge with --root and --run\n`,
        });
        assert.equal((await shell?.type("ls -d /var/lib/weft /run/weft"))?.status, 0, line);
      }
      assert.equal((await shell?.type("weft down --purge -f"))?.status, 0);
      assert.notEqual((await shell?.type("ls -d /var/lib/weft /run/weft"))?.status, 0);
    }));

  test("refuses to purge a data directory or network namespace that another daemon is using", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("run", "-d", "--name", "box", "--rootfs", "/", "busybox", "sleep", "1000");
      // Use the daemon's root directory with a different run directory, where no daemon is listening.
      const other = join(daemon.dir, "other");
      const rejected = await new WeftProcess(join(other, "weft.sock"), [
        ...["down", "--purge", "-f", "--root", daemon.root, "--run", other, "--netns", daemon.netns.path],
      ]).end();
      assert.equal(rejected.status, 1);
      assert.match(
        rejected.stderr,
        new RegExp(`^weft: root directory \\S+ is in use by another controller \\(pid ${daemon.pid}\\)`, "m"),
      );
      assert.equal((await daemon.client.container("box")).State.Running, true);
      assert.equal(await daemon.ok("drift"), "");
      // Use the running daemon's namespace with a different root directory.
      const empty = await new WeftProcess(join(other, "weft.sock"), [
        ...[
          "down",
          "--purge",
          "-f",
          "--root",
          join(other, "root"),
          "--run",
          other,
          "--netns",
          daemon.netns.path,
        ],
      ]).end();
      assert.equal(empty.status, 1);
      assert.match(empty.stderr, new RegExp(`^weft: another controller \\(pid ${daemon.pid}\\)`, "m"));
      assert.equal((await daemon.client.container("box")).State.Running, true);
      assert.equal(await daemon.ok("drift"), "");
    }));

  test("purge empties a mounted data directory without unmounting it", () =>
    withDaemon(
      async (daemon) => {
        await daemon.ok("run", "-d", "--name", "box", "--rootfs", "/", "busybox", "sleep", "1000");
        await daemon.ok("down", "--purge", "-f", ...daemon.dirs, "--netns", daemon.netns.path);
        assert.deepEqual(readdirSync(daemon.root), ["lost+found"]);
      },
      {
        prepare: ({ root }) => {
          mkdirSync(root);
          execFileSync("mount", ["-t", "tmpfs", "tmpfs", root]);
          mkdirSync(join(root, "lost+found"));
        },
      },
    ));

  test("purge empties a symlinked data directory without deleting the symlink", () =>
    withDaemon(
      async (daemon) => {
        await daemon.ok("run", "-d", "--name", "box", "--rootfs", "/", "busybox", "sleep", "1000");
        const { SandboxKey } = await daemon.client.container("box");
        const namespace = statSync(SandboxKey).ino;
        await daemon.kill();
        await daemon.start();
        assert.equal(statSync(SandboxKey).ino, namespace);
        await daemon.ok("down", "--purge", "-f", ...daemon.dirs, "--netns", daemon.netns.path);
        assert.deepEqual(readdirSync(daemon.root), []);
      },
      {
        prepare: ({ dir, root }) => {
          mkdirSync(join(dir, "elsewhere"));
          symlinkSync("elsewhere", root);
        },
      },
    ));

  test("refuses to purge a directory with files that weft did not create", () =>
    withDaemon(
      async (daemon) => {
        const dir = join(daemon.dir, "somebodys");
        mkdirSync(dir);
        writeFileSync(join(dir, "thesis.txt"), "years of work");
        for (const dirs of [
          ["--root", dir, "--run", join(daemon.dir, "new-run")],
          ["--root", join(daemon.dir, "new-root"), "--run", dir],
        ]) {
          const down = await daemon.weft("down", "--purge", "-f", ...dirs, "--netns", daemon.netns.path);
          assert.deepEqual(
            [down.status, down.stderr],
            [1, `weft: ${dir} is not a weft directory: it contains thesis.txt\n`],
          );
          assert.equal(existsSync(join(dir, "thesis.txt")), true);
          assert.equal(existsSync(join(dir, "store")), false, "weft created nothing there either");
        }
      },
      { started: false },
    ));

  test("purge fails before stopping the daemon if the data directory contains unknown files", () =>
    withDaemon(async (daemon) => {
      const unknownFile = join(daemon.root, "weft.bak");
      writeFileSync(unknownFile, "a backup");
      const down = await daemon.weft("down", "--purge", "-f", ...daemon.dirs);
      assert.deepEqual(
        [down.status, down.stderr],
        [1, `weft: ${daemon.root} is not a weft directory: it contains weft.bak\n`],
      );
      assert.equal((await daemon.client.info()).Pid, daemon.pid);
      rmSync(unknownFile);
    }));
});

suite("weft down --purge", () => {
  test("removes everything even if the daemon had a custom configuration", () =>
    withDaemon(
      async (daemon) => {
        const config = join(daemon.dir, "weft.json");
        writeFileSync(
          config,
          JSON.stringify({
            mtu: 1400,
            ipv6: true,
            bip: "10.99.0.1/24",
            "default-address-pools": [{ base: "10.98.0.0/16", size: 24 }],
          }),
        );
        await daemon.start("--config", config);
        await daemon.ok("network", "create", "front");
        await daemon.ok("run", "-d", "--network", "front", "--rootfs", "/", "busybox", "sleep", "1000");
        await daemon.ok("run", "-d", "--restart", "always", "--rootfs", "/", "busybox", "sleep", "1000");
        await daemon.ok("down", "--purge", "-f");
      },
      { started: false },
    ));
});
