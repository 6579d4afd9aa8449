import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { toExitCode } from "../../../src/containers/runtime/exit-watch.ts";
import { parseSignal } from "../../../src/containers/runtime/index.ts";
import { startFailureCode, WeftError } from "../../../src/core/index.ts";

suite("signals", () => {
  test("parses signal names and numbers", () => {
    for (const [text, number] of [
      ["TERM", 15],
      ["SIGTERM", 15],
      ["sigkill", 9],
      ["1", 1],
      ["64", 64],
      ["RTMIN", 34],
      ["SIGRTMIN+3", 37],
      ["rtmax-1", 63],
    ] as const) {
      assert.equal(parseSignal(text), number, text);
    }
  });

  test("rejects unknown signals", () => {
    for (const text of ["", "0", "65", "SIG", "FOO", "RTMIN+31", "RTMIN-1", "RTMAX+1", "15x", "-1"]) {
      assert.throws(() => parseSignal(text), { code: "INVALID_SIGNAL", message: `Invalid signal: ${text}` });
    }
  });
});

test("toExitCode converts a wait(2) status to an exit code", () => {
  assert.equal(toExitCode(0), 0);
  assert.equal(toExitCode(7 << 8), 7);
  assert.equal(toExitCode(9), 137);
  assert.equal(toExitCode(11 | 0x80), 139); // with a core dump
});

test("maps start failures to Docker's exit codes", () => {
  assert.equal(startFailureCode(new WeftError("COMMAND_NOT_FOUND", "")), 127);
  assert.equal(startFailureCode(new WeftError("COMMAND_NOT_EXECUTABLE", "")), 126);
  assert.equal(startFailureCode(new WeftError("LAUNCH", "")), 125);
  assert.equal(startFailureCode(new Error("x")), 125);
});
