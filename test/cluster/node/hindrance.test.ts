import assert from "node:assert/strict";
import { test } from "node:test";
import { hindranceOf } from "../../../src/cluster/node/hindrance.ts";
import { WeftError } from "../../../src/core/index.ts";

test("a node is hindered by its own disk, and by records that do not arrive for long", () => {
  const well = {
    freeBytes: 2 ** 20,
    problems: new Map<string, unknown>(),
    unfollowedMs: 8000,
    patienceMs: 8000,
  };
  const full = new WeftError("DISK_FULL", "no room");
  const cases = [
    [{}, /^$/],
    [{ problems: new Map([["manager", full]]) }, /^$/],
    [{ problems: new Map([["facts about this node", full]]) }, /^$/],
    [
      { problems: new Map([["facts about this node", new WeftError("INVALID_REQUEST", "taken")]]) },
      /wrong record of it: taken$/,
    ],
    [{ freeBytes: 2 ** 20 - 1 }, /^its disk is full/],
    [{ problems: new Map([["records", full]]) }, /^its disk is full/],
    [
      { problems: new Map([["records", new Error("x".repeat(600))]]) },
      /^it cannot write its records: x{471}$/,
    ],
    [
      { unfollowedMs: 8001, problems: new Map([["manager", new Error("cut")]]) },
      /^it does not get the managers' records: cut$/,
    ],
  ] as const;
  for (const [condition, text] of cases) assert.match(hindranceOf({ ...well, ...condition }), text);
});
