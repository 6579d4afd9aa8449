import assert from "node:assert/strict";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { withDir } from "../api/http-fixture.ts";
import { type TestNetns, withNetns } from "../support/netns-fixture.ts";
import { type ProcessResult, runWeft } from "./weft-program.ts";

/** A host network namespace, and a `weft` CLI pointed at its daemon. */
interface Daemon {
  readonly host: TestNetns;
  readonly dir: string;
  /** The --root and --run flags for this daemon. */
  readonly dirs: readonly string[];
  weft(...argv: string[]): Promise<ProcessResult>;
}

async function withHost(work: (daemon: Daemon) => Promise<void>): Promise<void> {
  await withNetns(1, ([host]) =>
    withDir(async (dir) => {
      const run = path.join(dir, "run");
      const dirs = ["--root", path.join(dir, "root"), "--run", run];
      const weft = (...argv: string[]) => runWeft(path.join(run, "weft.sock"), argv);
      try {
        await work({ host, dir, dirs, weft });
      } finally {
        await weft("down", "--purge", "-f", ...dirs, "--netns", host.path);
      }
    }),
  );
}

const silentOk: ProcessResult = { status: 0, stdout: "", stderr: "" };

test("keeps networks across weft down and weft up", () =>
  withHost(async ({ host, dirs, weft }) => {
    const up = ["up", ...dirs, "--netns", host.path];
    assert.deepEqual(await weft(...up), silentOk);
    assert.equal((await weft("network", "create", "web")).status, 0);
    const listed = await weft("network", "ls", "--format", "{{.ID}} {{.Name}}");
    assert.match(host.exec("ip", "-br", "link"), /weft0/);
    assert.deepEqual(await weft("down", ...dirs), silentOk);
    assert.match((await weft("network", "ls")).stderr, /^weft: cannot reach the daemon at /);
    assert.deepEqual(await weft(...up), silentOk);
    assert.deepEqual(await weft("network", "ls", "--format", "{{.ID}} {{.Name}}"), listed);
  }));

test("down --purge removes everything whether or not the daemon is running", () =>
  withHost(async ({ host, dir, dirs, weft }) => {
    for (const downFirst of [false, true]) {
      assert.deepEqual(await weft("up", ...dirs, "--netns", host.path), silentOk);
      assert.equal(
        (await weft(..."run -d --name hello -p 8080:80 --rootfs / busybox sleep 600".split(" "))).status,
        0,
      );
      if (downFirst) assert.deepEqual(await weft("down", ...dirs), silentOk);
      assert.deepEqual(await weft("down", "--purge", "-f", ...dirs, "--netns", host.path), silentOk);
      assert.doesNotMatch(host.exec("ip", "-br", "link"), /weft|veth|br-/);
      assert.equal(host.exec("nft", "list", "ruleset"), "");
      for (const name of ["root", "run"]) assert.equal(existsSync(path.join(dir, name)), false, name);
    }
  }));

test("up reports why the daemon failed to start", () =>
  withHost(async ({ host, dir, dirs, weft }) => {
    const config = path.join(dir, "weft.json");
    writeFileSync(config, '{"color": 1}');
    const up = ["up", ...dirs, "--netns", host.path];
    const rejected = await weft(...up, "--config", config);
    assert.deepEqual([rejected.status, rejected.stderr], [1, `weft: ${config}: unknown key "color"\n`]);
    const log = path.join(dir, "run/daemon.log");
    assert.equal(statSync(log).mode & 0o777, 0o640);
    assert.match(readFileSync(log, "utf8"), /unknown key/);
    assert.deepEqual(await weft("daemon", "--check-config", "--config", config), rejected);
    assert.deepEqual(await weft("up", ...dirs, "--netns", "/not/there"), {
      status: 1,
      stdout: "",
      stderr: "weft: open /not/there: ENOENT\n",
    });
  }));

test("rejects a second daemon with the same socket or data directory", () =>
  withHost(async ({ host, dir, dirs, weft }) => {
    const up = ["up", ...dirs, "--netns", host.path];
    assert.deepEqual(await weft(...up), silentOk);
    const socket = path.join(dir, "run/weft.sock");
    assert.match(
      (await weft(...up)).stderr,
      new RegExp(`^weft: a daemon is already running at ${socket} \\(PID \\d+\\)\n$`),
    );
    const other = await weft(
      "up",
      ...dirs.slice(0, 2),
      "--run",
      path.join(dir, "other"),
      "--netns",
      host.path,
    );
    assert.equal(other.status, 1);
    assert.match(other.stderr, /^weft: root directory \S+ is in use by another controller \(pid \d+\)/);
  }));

test("backs up and restores the daemon's database", () =>
  withHost(async ({ host, dir, dirs, weft }) => {
    const up = ["up", ...dirs, "--netns", host.path];
    const backup = path.join(dir, "store.bak");
    await weft(...up);
    await weft("network", "create", "web");
    assert.deepEqual(await weft("store", "backup", "--plaintext", backup), silentOk);
    await weft("network", "rm", "web");
    const busy = await weft("store", "restore", ...dirs, backup);
    assert.deepEqual(
      [busy.status, busy.stderr.split("(")[0]],
      [1, `weft: root directory ${path.join(dir, "root")} is in use by another controller `],
    );
    await weft("down", ...dirs);
    assert.deepEqual(await weft("store", "restore", ...dirs, backup), silentOk);
    assert.match(
      (await weft("store", "check", "-f", "json", ...dirs)).stdout,
      /^\{"schemaVersion":\d+,"revision":\d+,"entries":\d+\}\n$/,
    );
    await weft(...up);
    assert.match((await weft("network", "ls", "--format", "{{.Name}}")).stdout, /^web$/m);
  }));
