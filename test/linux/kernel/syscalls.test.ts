import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { pollReadable } from "../../../src/linux/kernel/syscalls.ts";

test("pollReadable returns no descriptors when a signal interrupts it", (t) => {
  const sender = spawn("sh", ["-c", `while kill -s CHLD ${process.pid}; do :; done`], { stdio: "ignore" });
  t.after(() => sender.kill());
  assert.deepEqual(pollReadable([], -1), []);
});
