import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { startFailureNumber, WeftError } from "../../src/core/index.ts";
import { statusOfWait } from "../../src/runtime/exit-watch.ts";
import { parseSignal } from "../../src/runtime/index.ts";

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

test("statusOfWait converts a wait(2) status to an exit code", () => {
  assert.equal(statusOfWait(0), 0);
  assert.equal(statusOfWait(7 << 8), 7);
  assert.equal(statusOfWait(9), 137);
  assert.equal(statusOfWait(11 | 0x80), 139); // with a core dump
});

test("maps start failures to Docker's exit codes", () => {
  assert.equal(startFailureNumber(new WeftError("COMMAND_NOT_FOUND", "")), 127);
  assert.equal(startFailureNumber(new WeftError("COMMAND_NOT_EXECUTABLE", "")), 126);
  assert.equal(startFailureNumber(new WeftError("LAUNCH", "")), 125);
  assert.equal(startFailureNumber(new Error("x")), 125);
});
