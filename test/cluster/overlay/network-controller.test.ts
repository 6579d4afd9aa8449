import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { create, FakePlugin, withDriver } from "../plugins/fake-plugin.ts";

test("a node keeps applying cluster updates while a network driver call hangs", async () => {
  const company = new FakePlugin();
  const fixture = await company.fixture(2);
  let [calls, release] = [0, () => {}];
  company.onCreation = () => {
    if (++calls < 2) return undefined; // the first call is on the manager
    return new Promise<void>((resolve) => {
      release = resolve;
    });
  };
  await create(fixture, withDriver);
  await fixture.pass(11);
  const { node, controller } = fixture.host(2);
  await fixture.cluster.during(node.networks.catchUp());
  const exists = () => controller.networks().some(({ name }) => name === "wide");
  assert.deepEqual([calls, exists(), fixture.host(2).failingJobs()], [2, false, []]);
  release();
  await fixture.pass(1);
  assert.deepEqual([calls, exists()], [2, true]);
});

test("node health distinguishes a missing parent interface from a network driver failure", async () => {
  const company = new FakePlugin();
  const fixture = await company.fixture(2);
  const { node } = fixture.host(2);
  let [calls, error]: [number, unknown] = [0, new WeftError("PARENT_MISSING", "there is no eth9")];
  company.onCreation = () => {
    if (++calls > 1 && error !== undefined) throw error;
  };
  await create(fixture, withDriver);
  const state = async () => {
    await fixture.pass(6);
    const missing = (await fixture.cluster.during(node.health()))?.needingSetup ?? [];
    return [missing.map(({ reason }) => reason), fixture.host(2).failingJobs().length];
  };
  assert.deepEqual(await state(), [["there is no eth9"], 0]);
  error = new WeftError("INVALID_DRIVER_RESPONSE", "it is broken");
  assert.deepEqual(await state(), [[], 1]);
  error = new WeftError("DRIVER_NOT_FOUND", "it is gone");
  assert.deepEqual(await state(), [["it is gone"], 0]);
  error = undefined;
  assert.deepEqual(await state(), [[], 0]);
});
