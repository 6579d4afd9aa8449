import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeHostFacts } from "../dry-run/fake-host.ts";
import { type World, withFakeHost } from "../world.ts";

function factsOf(world: World): FakeHostFacts {
  const { facts } = world.bare;
  assert.ok(facts instanceof FakeHostFacts);
  return facts;
}

function fileOf(world: World): string {
  const file = world.fakeKernel
    .all()
    .find(({ object }) => object.kind === "file" && object.path.endsWith("resolv.conf"))?.object;
  return file?.kind === "file" ? file.content : "";
}

const upstreams = (world: World) =>
  JSON.stringify(world.resources.all.find(({ type }) => type === "dns-forward")?.spec);

/** Waits until the controller has processed the change. */
async function processChanges(world: World): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise<void>((resolve) => setImmediate(resolve));
  await world.settle();
}

test("updates containers' DNS settings when the host's resolv.conf changes", () =>
  withFakeHost(async (world) => {
    const network = await world.controller.createNetwork("bridge", "n1");
    await world.controller.createSandbox("c1", { endpoints: [{ network }] });
    factsOf(world).setResolvConf("nameserver 198.51.100.1\nsearch new.example\n");
    await processChanges(world);
    assert.match(fileOf(world), /^search new.example$/m);
    assert.match(upstreams(world), /198\.51\.100\.1.*"search":\["new\.example"\]/);
    assert.equal(world.controller.sandbox("c1").info().hostResolvConf.includes("198.51.100.1"), true);
  }));

test("applies resolv.conf changes made while weft was stopped", () =>
  withFakeHost(async (world) => {
    const network = await world.controller.createNetwork("bridge", "n1");
    await world.controller.createSandbox("c1", { endpoints: [{ network }] });
    await world.controller.close();
    factsOf(world).resolvConfText = "nameserver 198.51.100.2\n";
    await world.open();
    assert.match(upstreams(world), /198\.51\.100\.2/);
    assert.deepEqual(await world.controller.drift(), []);
  }));

test("a container with custom nameservers ignores changes to the host's nameservers", () =>
  withFakeHost(async (world) => {
    const network = await world.controller.createNetwork("bridge", "n1");
    await world.controller.createSandbox("c1", { dns: ["203.0.113.5"], endpoints: [{ network }] });
    const before = upstreams(world);
    factsOf(world).setResolvConf("nameserver 198.51.100.1\nsearch example.org\n");
    await processChanges(world);
    assert.equal(upstreams(world), before);
  }));

test("only host-network sandboxes use the systemd-resolved stub", () =>
  withFakeHost(async (world) => {
    const facts = factsOf(world);
    facts.stubResolvConfText = "nameserver 127.0.0.53\n";
    await world.controller.createSandbox("on-host", { hostNetns: true });
    await world.controller.createSandbox("own", {});
    const texts = () =>
      ["on-host", "own"].map((name) => world.controller.sandbox(name).info().hostResolvConf);
    assert.deepEqual(texts(), [facts.stubResolvConfText, facts.resolvConfText]);
    facts.stubResolvConfText += "search new.example\n";
    facts.setResolvConf("nameserver 198.51.100.1\n");
    await processChanges(world);
    assert.deepEqual(texts(), [facts.stubResolvConfText, facts.resolvConfText]);
  }));
