import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { answerReader } from "../../src/drivers/answers.ts";
import { recordOf } from "../../src/store/index.ts";
import { idOf } from "../cnm/samples.ts";

const answerOf = answerReader(recordOf({ bridge: z.string() }));
const id = idOf("net");

test("an answer is checked only once", () => {
  const answer = { bridge: "br0" };
  assert.deepEqual(answerOf({ id, answer }), answer);
  assert.equal(answerOf({ id, answer }), answerOf({ id, answer }));
});

test("a damaged answer is refused, with its network", () => {
  assert.throws(() => answerOf({ id, answer: { bridge: 0 } }), { code: "STORE", message: new RegExp(id) });
});
