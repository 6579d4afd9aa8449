import assert from "node:assert/strict";
import { test } from "node:test";
import { type Executors, volumesLeftBehind } from "../../src/services/index.ts";
import { specWith, volume } from "./manager/stateful-world.ts";
import { threeHosts } from "./three-hosts.ts";

test("lists each node's copy of a volume, with the replicas that are bound to it", async (t) => {
  const { fixture, services, run, addVolume, update, list } = await threeHosts(t);
  addVolume(2);
  await run(services.createService(specWith("db", [volume()])));
  await update({ Replicas: 2, AllowMultipleWriters: true });
  addVolume(3);
  assert.deepEqual(await list(), ["host2 present db.1,db.2", "host3 present "]);
  await fixture.host(2).powerOff();
  assert.deepEqual(await list(), ["host2 unknown db.1,db.2", "host3 present "]);
});

test("a change of engine would leave behind the bound volumes that the current one holds", async (t) => {
  const { fixture, services, run, update } = await threeHosts(t);
  await run(services.createService(specWith("db", [volume()])));
  await update({ Replicas: 0 });
  const { node, containers } = fixture.host(1);
  const own = [...containers.volumes.values()];
  const runtime = { volumes: async () => own };
  const leftBehind = (isAdded: boolean, volumes: () => Promise<typeof own>) => {
    const executors = { runtime, engine: { isAdded, volumes } } as unknown as Executors; // only these members are used
    return fixture.cluster.during(volumesLeftBehind(node, executors));
  };
  assert.deepEqual(await leftBehind(false, async () => []), ["data"]);
  assert.deepEqual(await leftBehind(true, async () => []), []);
  assert.deepEqual(await leftBehind(true, async () => own), ["data"]);
  assert.deepEqual(
    await leftBehind(true, async () => own.map((one) => ({ ...one, Options: { device: "/a" } }))),
    [],
  );
  assert.deepEqual(await leftBehind(true, () => Promise.reject(new Error("not running"))), ["data"]);
});
