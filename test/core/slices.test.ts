import assert from "node:assert/strict";
import { test } from "node:test";
import { inSlices } from "../../src/core/index.ts";
import { turnsDuring } from "../support/event-loop-turns.ts";

test("iterates over a list in chunks, yielding to the event loop between chunks", async () => {
  for (const [items, expected, turns] of [
    ["", "", 0],
    ["ab", "ab", 0],
    ["abcde", "ab cd e", 2],
  ] as const) {
    const slices: string[] = [];
    const slice = async () => {
      for await (const one of inSlices([...items], 2)) slices.push(one.join(""));
    };
    assert.deepEqual([await turnsDuring(slice), slices.join(" ")], [turns, expected]);
  }
});
