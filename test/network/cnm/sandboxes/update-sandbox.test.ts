import assert from "node:assert/strict";
import { test } from "node:test";
import { type World, withFakeHost } from "../world.ts";

const published = ({ resources }: World) =>
  JSON.stringify(resources.all.filter(({ type }) => type === "dns-name"));

test("renaming a sandbox updates the name everywhere and releases the old one", () =>
  withFakeHost(async (world) => {
    const { controller } = world;
    const endpoints = [{ network: await controller.createNetwork("bridge", "app") }];
    const sandbox = await controller.createSandbox("web", { endpoints });
    await sandbox.update({ name: "site" });
    await sandbox.update({ name: "site" });
    assert.deepEqual(
      [sandbox.containerId, /"web"/.test(published(world)), /"site"/.test(published(world))],
      ["site", false, true],
    );
    await controller.createSandbox("web", { endpoints });
    assert.equal((await world.kill()).network("app").endpoint("site").record().join?.sandbox, sandbox.id);
  }));

test("a failed rename changes nothing and does not reserve the new name", () =>
  withFakeHost(async (world) => {
    const { controller } = world;
    const [app, back] = [
      await controller.createNetwork("bridge", "app"),
      await controller.createNetwork("bridge", "back"),
    ];
    const sandbox = await controller.createSandbox("web", {
      endpoints: [{ network: app }, { network: back }],
    });
    await controller.createSandbox("db");
    await back.createEndpoint("cache");
    const before = published(world);
    await assert.rejects(sandbox.update({ name: "no name" }), { code: "INVALID_NAME" });
    await assert.rejects(sandbox.update({ name: "db" }), { code: "SANDBOX_EXISTS" });
    await assert.rejects(sandbox.update({ name: "cache" }), { code: "ENDPOINT_EXISTS" });
    world.resources.onAcquire = ({ spec }) => assert.doesNotMatch(JSON.stringify(spec), /"site"/);
    await assert.rejects(sandbox.update({ name: "site" }));
    world.resources.onAcquire = () => {};
    assert.deepEqual([sandbox.info().containerId, published(world)], ["web", before]);
    for (const name of ["cache", "site"])
      await controller.createSandbox(name, { endpoints: [{ network: app }] });
  }));
