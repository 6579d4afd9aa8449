import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { withDaemon } from "./test-daemon.ts";

/** The open file limit. The daemon uses about 60 descriptors, plus one per published port. */
const maxFiles = 256;

test("fails a request cleanly when the daemon runs out of file descriptors", () =>
  withDaemon(async (daemon) => {
    await daemon.ok(..."run -d --name before -p 19999:80 --rootfs / busybox sleep 1000".split(" "));
    execFileSync("prlimit", ["--pid", String(daemon.pid), `--nofile=${maxFiles}:${maxFiles}`]);
    const descriptors = () => readdirSync(`/proc/${daemon.pid}/fd`).length;
    const baseline = descriptors();
    const many = [
      ..."run -d --name many -p 20000-20299:20000-20299 --rootfs / busybox sleep 1000".split(" "),
    ];
    for (let round = 0; round < 3; round++) {
      const { status, stderr } = await daemon.weft(...many);
      assert.equal(status, 125);
      assert.match(stderr, /^weft: socket [^\n]* EMFILE \(.*LimitNOFILE=.*\)\n$/);
      assert.deepEqual(await daemon.client.drift(), []);
    }
    // Only the first failed request may open long-lived descriptors, e.g. for a thread.
    assert.ok(descriptors() < baseline + 20, `${baseline} descriptors before, ${descriptors()} after`);
    await daemon.ok(
      ..."run -d --name few -p 20000-20009:20000-20009 --rootfs / busybox sleep 1000".split(" "),
    );
    const names = (await daemon.client.containers()).map(({ Name }) => Name);
    assert.deepEqual(names.sort(), ["before", "few"]);
    // The restarted daemon has the default limit again.
    await daemon.kill();
    await daemon.start();
    await daemon.ok("rm", "-f", "few");
    await daemon.ok(...many);
  }));
