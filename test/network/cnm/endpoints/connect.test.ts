import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { computeAhead } from "../../../../src/network/cnm/endpoints/connect.ts";
import { runProgram } from "../../../support/peers/programs.ts";
import { withLinux } from "../world.ts";

test("computeAhead computes the value once, on the next event-loop iteration", async () => {
  let done = 0;
  const result = computeAhead(() => ++done);
  assert.equal(done, 0);
  await setImmediate();
  assert.equal(done, 1);
  assert.equal(result(), 1);
  assert.equal(result(), 1);
});

test("computeAhead computes the value immediately if it is read early", async () => {
  let done = 0;
  const result = computeAhead(() => ++done);
  assert.equal(result(), 1);
  await setImmediate();
  assert.equal(done, 1);
});

test("computeAhead defers errors until the value is read", async () => {
  const failing = computeAhead(() => {
    throw new Error("refused");
  });
  await setImmediate();
  assert.throws(failing, /refused/);
});

test("sets the subnet's broadcast address on the interface", () =>
  withLinux(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app", {
      ipam: { subnets: [{ subnet: "10.66.0.0/23" }] },
    });
    const { key } = await controller.createSandbox("web", { endpoints: [{ network }] });
    assert.match(await runProgram(key, "ip", ["-4", "address", "show", "eth0"]), /brd 10\.66\.1\.255/);
  }));
