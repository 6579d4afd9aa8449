import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import os from "node:os";
import { suite, test } from "node:test";
import {
  handlesSignal,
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

suite("detecting a handler for the stop signal", () => {
  const { SIGINT, SIGTERM, SIGWINCH } = signals;
  const blocks = "import signal; signal.pthread_sigmask(signal.SIG_BLOCK, [15]); print(flush=True); input()";
  const shell = (setUp: string) => ["sh", "-c", `${setUp}; echo; read line`];
  /** A parent with a handler, like an init. The trailing command keeps the shell from replacing itself. */
  const underInit = (setUp: string) => ["sh", "-c", 'trap : TERM; "$@"; :', "init", ...shell(setUp)];
  for (const [what, [program = "", ...args], signal, expected, hasInit] of [
    ["a script with a trap", shell("trap : TERM"), SIGTERM, true],
    ["a script without a trap", shell(":"), SIGTERM, false],
    ["a script that ignores the signal", shell("trap '' TERM"), SIGTERM, false],
    ["a shell's own SIGINT handler", shell(":"), SIGINT, false],
    ["a script that traps SIGINT and SIGTERM", shell("trap : INT TERM"), SIGINT, true],
    ["a signal that does nothing by default", shell(":"), SIGWINCH, false],
    ["a program that blocks the signal, like MySQL", ["python3", "-c", blocks], SIGTERM, true],
    ["a script with a trap under an init", underInit("trap : TERM"), SIGTERM, true, true],
    ["a script that ignores the signal under an init", underInit("trap '' TERM"), SIGTERM, false, true],
  ] as const)
    test(`${expected ? "counts" : "doesn't count"} ${what}`, async () => {
      const child = spawn(program, args);
      await once(child.stdout, "data");
      const isHandled = await handlesSignal(child.pid ?? assert.fail(), signal, hasInit);
      child.stdin.end("\n");
      await once(child, "exit");
      assert.equal(isHandled, expected);
    });
});
