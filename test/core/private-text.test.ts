import assert from "node:assert/strict";
import { test } from "node:test";
import { privateText, statusMessageOf, WeftError, withoutPrivateText } from "../../src/core/index.ts";

test("hides each marked part of a message, and keeps the rest", () => {
  const message = `task a: ${privateText("canary")}, task b: ${privateText("line\ncanary")}. Try again`;
  assert.equal(withoutPrivateText(message), "task a: (hidden), task b: (hidden). Try again");
});

test("a quotation mark in the text does not end it", () => {
  assert.equal(withoutPrivateText(privateText("say “no” canary")), "(hidden)");
});

test("hides the text of a message that was truncated", () => {
  assert.equal(withoutPrivateText(`failed: ${privateText("canary")}`.slice(0, -2)), "failed: (hidden)");
});

for (const [code, shown] of [
  ["COMMAND_NOT_FOUND", "command not found: (hidden)"],
  ["COMMAND_NOT_EXECUTABLE", "command not executable: (hidden)"],
  ["INVALID_COMMAND", "invalid command: (hidden)"],
  ["LAUNCH", "runtime error: (hidden)"],
  ["ENGINE", "engine error: (hidden)"],
  ["PORT_IN_USE", "the reason"],
] as const)
  test(`a status made from ${code} reads "${shown}" without its private text`, () => {
    const message = statusMessageOf(new WeftError(code, "the reason"));
    assert.match(message, /the reason/);
    assert.equal(withoutPrivateText(message), shown);
  });
