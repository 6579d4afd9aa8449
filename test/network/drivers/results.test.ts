import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { recordOf } from "../../../src/core/store/index.ts";
import { stateReader } from "../../../src/network/drivers/results.ts";
import { idOf } from "../cnm/samples.ts";

const readState = stateReader(recordOf({ bridge: z.string() }));
const id = idOf("net");

test("validates stored driver state once and caches the result", () => {
  const answer = { bridge: "br0" };
  assert.deepEqual(readState({ id, answer }), answer);
  assert.equal(readState({ id, answer }), readState({ id, answer }));
});

test("rejects corrupt driver state and reports the network ID", () => {
  assert.throws(() => readState({ id, answer: { bridge: 0 } }), { code: "STORE", message: new RegExp(id) });
});
