import assert from "node:assert/strict";
import { test } from "node:test";
import { meshPortsOf, virtualTable } from "../../../src/services/model/records.ts";
import { type ServiceWorld, worldOf } from "./service-world.ts";

const ports = (...texts: readonly string[]) => ({
  Ports: texts.map((text) => ({ Published: Number(text.split(":")[0]), Target: Number(text.split(":")[1]) })),
});
const version = (name: string) => ({ Container: { Command: { Args: [name] } } });

/** Returns a cluster with two tasks that publish 8080:80, and also listen on 9000. */
async function serving(): Promise<ServiceWorld> {
  const world = await worldOf(1);
  world.details = { Listeners: { checked: "", closed: [], open: [80, 9000] } };
  await world.put({ ...version("v1"), ...ports("8080:80"), Replicas: 2 });
  await world.run(10_000);
  return world;
}

/** Lists the command and the target port of each running task. */
function targetsOf({ running, store }: ServiceWorld): readonly string[] {
  const virtuals = virtualTable.list(store);
  return running
    .map((task) => `${task.container.Command.Args[0]} ${meshPortsOf(virtuals, task)[0]?.port}`)
    .sort();
}

for (const texts of [["8080:81"], ["80:8080"], ["8080:81", "9000:9000"]])
  test(`rejects replacing 8080:80 with ${texts.join(" and ")} if no task listens there`, async () => {
    const world = await serving();
    await assert.rejects(world.put(ports(...texts)), {
      code: "INVALID_PORT",
      message: /the tasks of web listen on 80, 9000, not on (81|8080)\./,
    });
    assert.deepEqual(targetsOf(world), ["v1 80", "v1 80"]);
  });

for (const texts of [["8080:9000"], ["9090:80"], ["8080:80", "443:443"], []])
  test(`changes 8080:80 to ${texts.join(" and ") || "no ports"} without replacing tasks`, async () => {
    const world = await serving();
    await world.put(ports(...texts));
    assert.equal(world.services.all()[0]?.taskVersion, 1);
  });

test("every task keeps its own target port through overlapping updates and a rollback", async () => {
  const world = await serving();
  const expected = ["v1 80", "v2 82", "v3 83"];
  const seen = new Set<string>();
  world.onStep = () => {
    for (const target of targetsOf(world)) seen.add(target);
  };
  await world.put({ ...version("v2"), ...ports("8080:82") });
  await world.run(2000);
  await world.put({ ...version("v3"), ...ports("8080:83") });
  await world.run(2000);
  await world.services.rollBack("web");
  await world.run(60_000);
  assert.deepEqual([[...seen].sort(), targetsOf(world)], [expected, ["v1 80", "v1 80"]]);
});

test("an old task that restarts while an update is paused keeps its target port", async () => {
  const world = await serving();
  world.fault = ({ container }) => (container.Command.Args[0] === "bad" ? "exited with code 1" : undefined);
  await world.put({ ...version("bad"), ...ports("8080:81") });
  await world.run(10_000);
  await world.fail(world.running[0] ?? assert.fail());
  await world.run(20_000);
  assert.deepEqual(targetsOf(world), ["v1 80", "v1 80"]);
});

test("correcting the target port resumes a paused update", async () => {
  const world = await serving();
  world.fault = () => "exited with code 1";
  await world.put({ ...version("v2"), ...ports("8080:81") });
  await world.run(10_000);
  world.fault = () => undefined;
  await world.put(ports("8080:80"));
  await world.run(60_000);
  assert.deepEqual(targetsOf(world), ["v2 80", "v2 80"]);
});

test("rejects the failed update's target port when its other changes are reverted", async () => {
  const world = await serving();
  world.fault = () => "exited with code 1";
  await world.put({ ...version("v2"), ...ports("8080:81") });
  await world.run(10_000);
  await assert.rejects(world.put(version("v1")), { code: "INVALID_PORT" });
  assert.deepEqual(targetsOf(world), ["v1 80", "v1 80"]);
});

test("rejects changing a proxy's port label to a port that no task listens on", async () => {
  const world = await serving();
  const label = (port: string) => ({
    Labels: { "traefik.http.services.web.loadbalancer.server.port": port },
  });
  await world.put(label("80"));
  await assert.rejects(world.put(label("81")), /cannot forward Traefik's requests to port 81/);
  await world.put(label("9000"));
});
