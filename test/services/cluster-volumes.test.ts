import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { StackSpec } from "../../src/api/index.ts";
import { type NodeRecord, nodeTable } from "../../src/cluster/index.ts";
import { programOf } from "../../src/containers/index.ts";
import { shortId } from "../../src/core/index.ts";
import { type Executors, HostServices, volumesLeftBehind } from "../../src/services/index.ts";
import { MemoryExecutor } from "../cluster/simulation/memory-executor.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";
import { nfs, specWith, volume } from "./manager/stateful-world.ts";

async function threeHosts() {
  const fixture = await ServiceFixture.create(3);
  const { node, policies } = fixture.host(1);
  const services = new HostServices(
    node,
    fixture.manager.clock,
    async () => `sha256:${"5d".repeat(32)}`,
    policies,
  );
  const run = async <T>(work: Promise<T>) => {
    const result = await fixture.cluster.during(work);
    await fixture.pass(6);
    return result;
  };
  return {
    fixture,
    services,
    run,
    addVolume: (number: number, Options = {}, Mountpoint = "") =>
      fixture.host(number).containers.volumes.set("data", {
        Name: "data",
        Labels: {},
        Options,
        Engine: "weft",
        Driver: "local",
        Mountpoint,
      }),
    update: async (fields: object) => {
      const { Spec, Version } = await services.service("db");
      return run(services.updateService("db", { ...Spec, ...fields }, Version));
    },
    list: async () =>
      (await fixture.cluster.during(services.clusterVolumes({}))).flatMap(({ Node, Items }) =>
        Items.map(({ Status, BoundTo }) => `${Node} ${Status} ${BoundTo}`),
      ),
  };
}

test("schedules a service on the node that already has the service's volume", async () => {
  const { fixture, services, run, addVolume, update, list } = await threeHosts();
  addVolume(3);
  const { Warnings, Placement } = await run(services.createService(specWith("db", [volume()])));
  assert.deepEqual([Warnings, Placement], [[], "on host3, pinned by volume data (existing)"]);
  assert.deepEqual([fixture.counts(), await list()], [[0, 0, 1], ["host3 present db.1"]]);
  assert.deepEqual((await services.service("db")).BoundNodes, { [fixture.idOf(3)]: ["data"] });
  for (const change of [{ ForceUpdate: 1 }, { Replicas: 0 }, { Replicas: 1 }])
    assert.deepEqual((await update(change)).Warnings, []);
  await assert.rejects(update({ Replicas: 2 }), { code: "VOLUME_IN_USE" });
  assert.match(
    (await update({ Replicas: 2, AllowMultipleWriters: true })).Warnings.join("\n"),
    /^volume data of service db spans nodes.*$/,
  );
  await assert.rejects(services.releaseVolume("data", {}), /bound to host1, host3/);
});

/** Leaves the volume of a removed service bound to host2, with a newer copy on host3. */
async function withNewerCopy() {
  const hosts = await threeHosts();
  const { services, run, addVolume } = hosts;
  addVolume(2);
  await run(services.createService(specWith("db", [volume()])));
  await run(services.removeService("db"));
  addVolume(3);
  return hosts;
}

for (const name of ["db", "renamed"])
  test(`a service recreated as ${name} stays on its bound node, and warns once about another copy`, async () => {
    const { fixture, services, run } = await withNewerCopy();
    const { Warnings } = await run(services.createService(specWith(name, [volume()])));
    assert.match(Warnings.join(), /uses volume data on host2, but host3 has a copy.*release --to host3 data/);
    assert.deepEqual(fixture.counts(), [0, 1, 0]);
    const { Spec, Version } = await services.service(name);
    const updated = await run(services.updateService(name, { ...Spec, ForceUpdate: 1 }, Version));
    assert.deepEqual(updated.Warnings, []);
  });

test("does not suggest a copy that the service's constraints exclude", async () => {
  const { services, run } = await withNewerCopy();
  const spec = specWith("db", [volume()], { Constraints: ["node.hostname==host2"] });
  assert.deepEqual((await run(services.createService(spec))).Warnings, []);
});

test("a dry run reports the same volume warnings as the deploy", async () => {
  const { services, run } = await withNewerCopy();
  const stack = StackSpec.parse({ Networks: [], Services: [specWith("db", [volume()])] });
  const [planned] = await run(services.deployStack("app", { ...stack, DryRun: true }));
  const [deployed] = await run(services.deployStack("app", stack));
  assert.match(String(planned?.Warnings), /host3 has a copy/);
  assert.deepEqual(planned?.Warnings, deployed?.Warnings);
});

test("suggests rebinding when a recreated service is constrained to another copy", async () => {
  const { fixture, services, run } = await withNewerCopy();
  const spec = specWith("db", [volume()], { Constraints: ["node.hostname==host3"] });
  await assert.rejects(run(services.createService(spec)), /run weft volume release --to host3 data/);
  await run(services.releaseVolume("data", { to: "host3" }));
  assert.deepEqual((await run(services.createService(spec))).Warnings, []);
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("an unreachable node does not block recreating a service that is bound elsewhere", async () => {
  const { fixture, services, run } = await withNewerCopy();
  await fixture.host(3).powerOff();
  await run(services.createService(specWith("db", [volume()])));
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("does not recreate a deleted volume until the user unpins the volume from its node", async () => {
  const { fixture, services, run, update, list } = await threeHosts();
  await run(services.createService(specWith("db", [volume()])));
  await assert.rejects(run(services.releaseVolume("data", {})), { code: "VOLUME_IN_USE" });
  await assert.rejects(services.releaseVolume("data", { node: "host2" }), { code: "VOLUME_NOT_FOUND" });
  await update({ Replicas: 0 });
  fixture.host(1).containers.volumes.clear();
  await update({ Replicas: 1 });
  assert.match((await services.service("db")).Problems.join(), /volume data has disappeared from node host1/);
  assert.deepEqual([fixture.counts(), await list()], [[0, 0, 0], ["host1 missing db.1"]]);
  await run(services.releaseVolume("data", { node: "host1" }));
  assert.match((await list()).join(), /^host\d present db.1$/);
});

test("unpinning a volume from a dead node lets the task move to a node with a restored copy", async () => {
  const { fixture, services, run, addVolume, list } = await threeHosts();
  addVolume(2);
  await run(services.createService(specWith("db", [volume()])));
  await fixture.host(2).powerOff();
  await fixture.pass(15);
  await assert.rejects(
    run(services.createService(specWith("other", [volume("new")]))),
    /cannot check whether node host2/,
  );
  await run(fixture.manager.removeNode(fixture.idOf(2), { force: false }));
  addVolume(3);
  assert.deepEqual(
    [fixture.counts(), await list()],
    [
      [0, 0, 0],
      ["host3 present ", "host2 unknown db.1"],
    ],
  );
  assert.deepEqual(await run(services.releaseVolume("data", {})), {
    Node: "host2",
    Copies: ["host3"],
    ReleasedCopies: [],
  });
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("a daemon crash does not reschedule a task that uses an NFS volume", async () => {
  const { fixture, services, run, addVolume, list } = await threeHosts();
  for (const number of [2, 3])
    addVolume(number, specWith("db", [nfs]).Container.Command.Mounts[0]?.Volume?.Options);
  await run(services.createService(specWith("db", [volume()])));
  assert.deepEqual(await list(), ["host2 present ", "host3 present "]);
  const before = fixture.tasks();
  await fixture.host(2).kill();
  await fixture.pass(30);
  await run(fixture.host(2).start());
  assert.deepEqual([fixture.counts(), fixture.tasks()], [[0, 1, 0], before]);
  await fixture.host(2).stop("shutdown");
  await fixture.pass(5);
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("moving a volume requires an explicit destination if other nodes have stale copies", async () => {
  const { fixture, services, run, addVolume, update } = await threeHosts();
  const release = (to?: string) => run(services.releaseVolume("data", { to }));
  const restart = async () => {
    await update({ Replicas: 1 });
    const counts = fixture.counts();
    await update({ Replicas: 0 });
    return counts;
  };
  await run(services.createService(specWith("db", [volume()])));
  await update({ Replicas: 0 });
  for (const to of ["host1", "host2", "typo"])
    await assert.rejects(release(to), { code: "VOLUME_NOT_FOUND" });
  for (const number of [2, 3]) addVolume(number);
  await update({ Constraints: ["node.hostname!=host3"] });
  await release("host3");
  await assert.rejects(release("host3"), /already bound to host3/);
  await assert.rejects(update({ Replicas: 1 }), /is on host3, which the constraints of db exclude/);
  await update({ Constraints: [] });
  assert.deepEqual(await restart(), [0, 0, 1]);

  await assert.rejects(release(), /earlier copy on host[12], host[12].*--to NODE/);
  await fixture.host(2).stop();
  await assert.rejects(release(), /earlier copy on host[12], host[12]/);
  assert.deepEqual((await release("host1")).Copies, ["host1"]);
  assert.deepEqual(await restart(), [1, 0, 0]);
});

test("a volume can be moved to another node and back", async (t) => {
  const { fixture, services, run, addVolume, update } = await threeHosts();
  const copyTo = (number: number) => {
    const directory = mkdtempSync(join(tmpdir(), "weft-volume-"));
    t.after(() => rmSync(directory, { recursive: true }));
    mkdirSync(join(directory, "rows"));
    addVolume(number, {}, directory);
  };
  copyTo(1);
  await run(services.createService(specWith("db", [volume()])));
  for (const number of [2, 1]) {
    await update({ Replicas: 0 });
    copyTo(number);
    await run(services.releaseVolume("data", {}));
    await update({ Replicas: 1 });
    assert.equal(fixture.counts().indexOf(1) + 1, number);
  }
});

test("refuses to unpin a volume from its node while another node is unreachable", async () => {
  const { fixture, services, run, update, list } = await threeHosts();
  await run(services.createService(specWith("db", [volume()])));
  await update({ Replicas: 0 });
  await fixture.host(3).stop();
  await assert.rejects(run(services.releaseVolume("data", {})), /cannot check whether node host3/);
  assert.deepEqual(await list(), ["host1 present db.1"]);
});

test("refuses to start with an empty volume if the data is in a Docker Engine that was not added", async (t) => {
  const { fixture, services, run, addVolume } = await threeHosts();
  t.mock.method(MemoryExecutor.prototype, "unaddedVolumes", async () => [
    { Name: "data", Labels: {}, Options: {}, Engine: "docker", Driver: "local", Mountpoint: "/" },
  ]);
  const base = specWith("db", [volume()], { Constraints: ["node.hostname==host2"] });
  const Command = { ...base.Container.Command, Image: "postgres" };
  const create = () => run(services.createService({ ...base, Container: { ...base.Container, Command } }));
  await assert.rejects(create(), { code: "VOLUME_CONFLICT", message: /weft engine add docker on host2/ });
  addVolume(2);
  await create();
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("a dry run fails like the deploy, based on what the nodes report", async () => {
  const { fixture, services, run, addVolume } = await threeHosts();
  const { images, foreign } = fixture.host(2).containers;
  const deploy = (mounts: readonly object[], fields = {}) =>
    run(services.deployStack("app", StackSpec.parse({ Services: [specWith("app_db", mounts)], ...fields })));
  images.set("db:1", { Entrypoint: [], Cmd: ["serve"], Volumes: ["/data"] });
  const [planned] = await deploy([], { DryRun: true });
  assert.match(String(planned?.Warnings), /stores data in \/data, which is lost/);

  addVolume(2);
  const program = programOf({ Image: "db", Rootfs: "", Args: ["serve"] });
  foreign.add({ name: "old", program, labels: {}, locations: ["data"] });
  for (const DryRun of [true, false])
    await assert.rejects(deploy([volume()], { DryRun }), /container old on host2 .* same image and command/);
  foreign.clear();
  await deploy([volume()]);

  for (const DryRun of [true, false])
    await assert.rejects(deploy([volume("new")], { DryRun }), /leave behind volume data on host2/);
  await deploy([volume("new")], { AbandonData: true });
  await assert.rejects(run(services.rollbackService("app_db")), /leave behind volume new/);
  await run(services.rollbackService("app_db", { abandonData: true }));
});

test("a change of engine would leave behind the bound volumes that the current one holds", async () => {
  const { fixture, services, run, update } = await threeHosts();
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

test("accepts the name that it prints for a node that rejoined under a taken hostname", async () => {
  const { fixture, services, run, addVolume } = await threeHosts();
  addVolume(2);
  await run(services.createService(specWith("db", [volume()])));
  await fixture.host(2).powerOff();
  await fixture.pass(15);
  // Host 3 stands in for host 2 after it has rejoined with a new ID.
  const { store } = fixture.manager;
  const id = fixture.idOf(3);
  const change = (fields: Partial<NodeRecord>) =>
    run(
      store.transact((transaction) =>
        nodeTable.put(transaction, id, { ...(nodeTable.get(transaction, id) ?? assert.fail()), ...fields }),
      ),
    );
  await change({ hostname: "host2", hasNameCollision: true });
  addVolume(3);
  const name = `host2.${shortId(id)}`;
  await run(services.releaseVolume("data", { to: name }));
  assert.deepEqual(
    [fixture.counts(), (await services.service("db")).BoundNodes],
    [[0, 0, 1], { [id]: ["data"] }],
  );

  await change({ availability: "drain" });
  assert.match(
    (await services.service("db")).Problems.join(),
    new RegExp(`activate ${name},.*--node ${name} data`),
  );
  addVolume(1);
  assert.deepEqual((await run(services.releaseVolume("data", { node: name, to: "host1" }))).Copies, [
    "host1",
  ]);
});
