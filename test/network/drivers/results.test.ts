import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { recordOf } from "../../../src/core/store/index.ts";
import { stateReader } from "../../../src/network/drivers/results.ts";
import { idOf } from "../cnm/samples.ts";

const readState = stateReader(recordOf({ bridge: z.string() }));
const id = idOf("net");

test("validates stored driver state once and caches the result", () => {
  const driverState = { bridge: "br0" };
  assert.deepEqual(readState({ id, driverState }), driverState);
  assert.equal(readState({ id, driverState }), readState({ id, driverState }));
});

test("rejects corrupt driver state and reports the network ID", () => {
  assert.throws(() => readState({ id, driverState: { bridge: 0 } }), {
    code: "STORE",
    message: new RegExp(id),
  });
});
