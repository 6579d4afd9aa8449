import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import os from "node:os";
import { suite, test } from "node:test";
import {
  isFatalSignal,
  type ProcessSnapshot,
  signalEffect,
} from "../../../src/containers/runtime/signal-effect.ts";

const { signals } = os.constants;

/** Returns a process snapshot with SIGTERM (15) set in the given signal mask. */
function snapshotWith(field: string): ProcessSnapshot {
  const sets = ["SigBlk", "SigIgn", "SigCgt"];
  const lines = sets.map((name) => `${name}:\t${name === field ? "0000000000004000" : "0000000000000000"}`);
  return { status: lines.join("\n"), calls: ["running"] };
}

suite("predicting a signal's effect", () => {
  test("an unhandled SIGTERM or SIGINT is fatal", () => {
    assert.equal(signalEffect(snapshotWith("none"), signals.SIGTERM), "ends");
    assert.equal(signalEffect(snapshotWith("SigCgt"), signals.SIGINT), "ends");
  });

  test("a caught, ignored or blocked signal is not fatal", () => {
    assert.equal(signalEffect(snapshotWith("SigCgt"), signals.SIGTERM), "reaches");
    assert.equal(signalEffect(snapshotWith("SigIgn"), signals.SIGTERM), "reaches");
    assert.equal(signalEffect(snapshotWith("SigBlk"), signals.SIGTERM), "blocked");
  });

  test("a signal whose default action is ignore or stop is not fatal", () => {
    for (const signal of ["SIGCHLD", "SIGWINCH", "SIGSTOP"] as const) {
      assert.equal(signalEffect(snapshotWith("none"), signals[signal]), "reaches");
    }
  });

  test("detects whether a signal would kill a running process", async () => {
    const sleeper = spawn("sleep", ["1000"]);
    const exit = once(sleeper, "exit");
    await once(sleeper, "spawn");
    assert.ok(sleeper.pid !== undefined);
    assert.equal(await isFatalSignal(sleeper.pid, signals.SIGTERM), true);
    assert.equal(await isFatalSignal(process.pid, signals.SIGPIPE), false); // Node ignores it
    sleeper.kill();
    await exit;
  });
});
