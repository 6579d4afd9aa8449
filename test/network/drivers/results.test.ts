import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { recordOf } from "../../../src/core/store/index.ts";
import { stateReader } from "../../../src/network/drivers/results.ts";
import { idOf } from "../cnm/samples.ts";

const answerOf = stateReader(recordOf({ bridge: z.string() }));
const id = idOf("net");

test("validates stored driver state once and caches the result", () => {
  const answer = { bridge: "br0" };
  assert.deepEqual(answerOf({ id, answer }), answer);
  assert.equal(answerOf({ id, answer }), answerOf({ id, answer }));
});

test("rejects corrupt driver state and reports the network ID", () => {
  assert.throws(() => answerOf({ id, answer: { bridge: 0 } }), { code: "STORE", message: new RegExp(id) });
});
