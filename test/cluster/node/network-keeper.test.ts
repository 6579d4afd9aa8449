import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { Company, create, withDriver } from "../plugins/company.ts";

test("a hung driver does not block node updates and is not called again while pending", async () => {
  const company = new Company();
  const scene = await company.scene(2);
  let [calls, release] = [0, () => {}];
  company.onCreation = () => {
    if (++calls < 2) return undefined; // the first call is on the manager
    return new Promise<void>((resolve) => {
      release = resolve;
    });
  };
  await create(scene, withDriver);
  await scene.pass(11);
  const { node, controller } = scene.host(2);
  await scene.cluster.during(node.networks.catchUp());
  const isHere = () => controller.networks().some(({ name }) => name === "wide");
  assert.deepEqual([calls, isHere(), scene.host(2).failingJobs()], [2, false, []]);
  release();
  await scene.pass(1);
  assert.deepEqual([calls, isHere()], [2, true]);
});

test("reports a missing network prerequisite in node health, and a driver error as a failing job", async () => {
  const company = new Company();
  const scene = await company.scene(2);
  const { node } = scene.host(2);
  let [calls, error]: [number, unknown] = [0, new WeftError("PARENT_MISSING", "there is no eth9")];
  company.onCreation = () => {
    if (++calls > 1 && error !== undefined) throw error;
  };
  await create(scene, withDriver);
  const state = async () => {
    await scene.pass(6);
    const lacks = (await scene.cluster.during(node.health()))?.unequipped ?? [];
    return [lacks.map(({ reason }) => reason), scene.host(2).failingJobs().length];
  };
  assert.deepEqual(await state(), [["there is no eth9"], 0]);
  error = new WeftError("INVALID_DRIVER_RESPONSE", "it is broken");
  assert.deepEqual(await state(), [[], 1]);
  error = new WeftError("DRIVER_NOT_FOUND", "it is gone");
  assert.deepEqual(await state(), [["it is gone"], 0]);
  error = undefined;
  assert.deepEqual(await state(), [[], 0]);
});
