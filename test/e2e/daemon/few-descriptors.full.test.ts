import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { withDaemon } from "./test-daemon.ts";

/** The daemon's limit of open files. It has about 60 open files, and one more for each published port. */
const most = 256;

test("a request that needs too many descriptors is refused with a message, leaves nothing behind, and harms nobody", () =>
  withDaemon(async (daemon) => {
    await daemon.ok(..."run -d --name before -p 19999:80 --rootfs / busybox sleep 1000".split(" "));
    execFileSync("prlimit", ["--pid", String(daemon.pid), `--nofile=${most}:${most}`]);
    const descriptors = () => readdirSync(`/proc/${daemon.pid}/fd`).length;
    const held = descriptors();
    const many = [
      ..."run -d --name many -p 20000-20299:20000-20299 --rootfs / busybox sleep 1000".split(" "),
    ];
    for (let round = 0; round < 3; round++) {
      const { status, stderr } = await daemon.weft(...many);
      assert.equal(status, 125);
      assert.match(stderr, /^weft: socket [^\n]* EMFILE \(.*LimitNOFILE=.*\)\n$/);
      assert.deepEqual(await daemon.client.drift(), []);
    }
    // The first error may open descriptors that stay open, such as a thread's. Further errors open none.
    assert.ok(descriptors() < held + 20, `${held} descriptors before, ${descriptors()} after`);
    await daemon.ok(
      ..."run -d --name few -p 20000-20009:20000-20009 --rootfs / busybox sleep 1000".split(" "),
    );
    const names = (await daemon.client.containers()).map(({ Name }) => Name);
    assert.deepEqual(names.sort(), ["before", "few"]);
    // The next daemon has the usual limit.
    await daemon.kill();
    await daemon.start();
    await daemon.ok("rm", "-f", "few");
    await daemon.ok(...many);
  }));
