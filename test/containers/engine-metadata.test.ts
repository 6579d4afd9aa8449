import assert from "node:assert/strict";
import { containerLabel } from "../../src/api/index.ts";
import type { SandboxUpdate } from "../../src/network/cnm/index.ts";
import { parsePortSpecs } from "../../src/network/ports/index.ts";
import { type ContainerFixture, containerTest, request, withCommand } from "./container-fixture.ts";

/** Creates a container as a CNI runtime would, and returns its ID. */
async function attach({ manager, world }: ContainerFixture): Promise<string> {
  await world.controller.createNetwork("bridge", "app");
  const attached = request({
    Name: "first-name",
    Netns: "/run/netns/cni-1",
    Labels: { [containerLabel]: "1f", tier: "first-tier" },
    Dns: ["192.0.2.1"],
    Ports: ["18080:80"],
    Networks: [{ Network: "app", Aliases: ["first-alias"] }],
  });
  return (await manager.createContainer(attached, { start: false })).Id;
}

const update = {
  name: "web",
  labels: { given: { tier: "front" }, ofImage: { version: "1" } },
  engine: { engineImage: "nginx" },
  dns: ["192.0.2.2"],
  aliases: { app: ["www"] },
} satisfies SandboxUpdate;

function metadataOf(fixture: ContainerFixture, id: string) {
  const { name, config, networks } = fixture.record(id);
  const { Labels, Dns, Ports } = config;
  return { name, Labels, Dns, Ports: parsePortSpecs(Ports), aliases: networks.map(({ Aliases }) => Aliases) };
}

const stored = ({ world }: ContainerFixture) =>
  JSON.stringify([...world.controller.own("containers").range()]);

containerTest("stores the metadata of an engine's container only in its sandbox", async (fixture) => {
  const id = await attach(fixture);
  const before = stored(fixture);
  assert.doesNotMatch(before, /first-|192\.0\.2\.1|\b18080\b/);
  await fixture.manager.describe(id, update);
  const expected = {
    name: "web",
    Labels: { [containerLabel]: "1f", tier: "front", version: "1" },
    Dns: ["192.0.2.2"],
    Ports: parsePortSpecs(["18080:80"]),
    aliases: [["www"]],
  };
  assert.deepEqual([metadataOf(fixture, "web"), stored(fixture)], [expected, before]);
  await fixture.crash();
  assert.deepEqual(metadataOf(fixture, "web"), expected);
  await assert.rejects(fixture.manager.createContainer(withCommand("web"), { start: false }), {
    code: "CONTAINER_EXISTS",
  });
});

containerTest("a failure in the middle of describing a container changes nothing", async (fixture) => {
  const { world } = fixture;
  const id = await attach(fixture);
  await fixture.manager.createContainer(withCommand("stopped"), { start: false });
  await world.controller.network("app").createEndpoint("taken");
  const state = () => {
    const sandbox = world.controller.sandbox(id);
    const { containerId, labels, dns, engineImage } = sandbox.info();
    const endpoints = sandbox.endpoints().map((endpoint) => [endpoint.name, endpoint.record().aliases]);
    return [metadataOf(fixture, "first-name"), containerId, labels, dns, engineImage, endpoints];
  };
  const before = state();
  for (const [invalid, code] of [
    [{ name: "stopped" }, "CONTAINER_EXISTS"],
    [{ name: "taken" }, "ENDPOINT_EXISTS"],
    [{ dns: ["no address"] }, "INVALID_ADDRESS"],
  ] as const) {
    await assert.rejects(fixture.manager.describe(id, { ...update, ...invalid }), { code });
    assert.deepEqual(state(), before, code);
  }
  // Fail while the new name is being published, after the records were written.
  world.resources.onAcquire = ({ spec }) => assert.doesNotMatch(JSON.stringify(spec), /"web"/);
  await assert.rejects(fixture.manager.describe(id, update));
  world.resources.onAcquire = () => {};
  assert.deepEqual(state(), before);
  await fixture.manager.createContainer(withCommand("web"), { start: false }); // the name is not reserved
  await fixture.crash();
  assert.deepEqual(state(), before);
});

const podman = request({
  Name: "pod",
  Netns: "/run/netns/netns-9",
  Labels: { [containerLabel]: "2e", tier: "first-tier" },
  Dns: ["2001:DB8:0::1"],
  Networks: [{ Network: "app" }],
});

containerTest("keeps a container's initial labels until its engine reports them", async (fixture) => {
  await fixture.world.controller.createNetwork("bridge", "app");
  const { Id } = await fixture.manager.createContainer(podman, { start: false, awaitsLabels: true });
  await fixture.crash();
  assert.deepEqual(fixture.record(Id).config.Labels, podman.Labels);
  assert.equal(fixture.world.controller.sandbox(Id).info().labels, undefined);
  await fixture.manager.describe(Id, { labels: { given: { role: "db" }, ofImage: {} } });
  await fixture.crash();
  assert.deepEqual(fixture.record(Id).config.Labels, { [containerLabel]: "2e", role: "db" });
});

containerTest("a sandbox that only looks like Podman's does not wait for labels", async (fixture) => {
  await fixture.world.controller.createNetwork("bridge", "app");
  const { Id } = await fixture.manager.createContainer(podman, { start: false });
  assert.deepEqual(fixture.world.controller.sandbox(Id).info().labels?.given, podman.Labels);
});

containerTest("reports the same metadata before and after a restart", async (fixture) => {
  await fixture.world.controller.createNetwork("bridge", "app");
  await fixture.manager.createContainer(podman, { start: false });
  const before = metadataOf(fixture, "pod");
  await fixture.crash();
  assert.deepEqual(metadataOf(fixture, "pod"), before);
});

containerTest("removes an engine's container whose sandbox is gone at startup", async (fixture) => {
  await fixture.world.controller.sandbox(await attach(fixture)).delete();
  await fixture.crash();
  assert.deepEqual([fixture.registry.size, stored(fixture), fixture.errors], [0, "[]", []]);
});
