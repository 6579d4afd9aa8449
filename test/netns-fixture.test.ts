import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { openNetns } from "../src/linux/kernel/netns.ts";
import * as sys from "../src/linux/kernel/syscalls.ts";
import { withNetns } from "./support/netns-fixture.ts";

test("creates empty namespaces by count or by name and removes them afterward", async () => {
  const paths = await withNetns(2, ([a, b]) => {
    assert.notEqual(a.path, b.path);
    assert.match(a.exec("ip", "-o", "link"), /^1: lo: .*\n$/);
    return [a.path, b.path];
  });
  const named = await withNetns(["host", "sandbox"], ({ host, sandbox }) => {
    assert.equal(sandbox.name, "sandbox");
    return host.path;
  });
  for (const path of [...paths, named]) assert.equal(existsSync(path), false);
});

test("removes the namespaces and rethrows when the callback throws", async () => {
  let path = "";
  const failing = withNetns(1, ([ns]) => {
    path = ns.path;
    throw new Error("the work's own");
  });
  await assert.rejects(failing, /the work's own/);
  assert.equal(existsSync(path), false);
});

test("kills processes started in a namespace on teardown", async () => {
  const child = await withNetns(1, ([ns]) => ns.start("sleep", ["1000"]));
  assert.equal(child.signalCode, "SIGKILL");
});

test("reports a leaked file descriptor", async () => {
  let fd = -1;
  const leaking = withNetns(1, ([ns]) => {
    fd = openNetns(ns.path);
  });
  await assert.rejects(leaking, /leaked: fd \d+ \(namespace/);
  sys.close(fd);
});

test("reports a leaked process", async () => {
  let child: ChildProcess | undefined;
  const leaking = withNetns(["host"], ({ host }) => {
    child = host.run(() => spawn("sleep", ["1000"], { stdio: "ignore" }));
  });
  await assert.rejects(leaking, /leaked: process \d+ \(sleep 1000\) in host/);
  child?.kill("SIGKILL");
});

test("exec() includes a failed command's stderr in the error", async () => {
  await withNetns(1, ([ns]) => {
    assert.throws(() => ns.exec("ip", "link", "show", "nothing"), /does not exist/);
  });
});
