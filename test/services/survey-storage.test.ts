// The storage rules through the API, with a survey of simulated nodes.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { StackSpec } from "../../src/api/index.ts";
import { programOf } from "../../src/containers/index.ts";
import { surveyRpc } from "../../src/services/model/protocol.ts";
import { MemoryExecutor } from "../cluster/simulation/memory-executor.ts";
import { nfs, specWith, volume } from "./manager/stateful-world.ts";
import { threeHosts } from "./three-hosts.ts";

const database = { Entrypoint: [], Cmd: ["serve"], Volumes: ["/data"] };

test("a deploy surveys the nodes once, whatever storage its services have", async (t) => {
  const { fixture, services, run } = await threeHosts(t, async () => database);
  const collect = t.mock.method(fixture.host(1).node.nodeRpc, "collect");
  const Services = [
    specWith("app_db", [volume()]),
    specWith("app_files", [
      { Type: "bind", Source: "/srv/weft-files", CreateSource: true, Target: "/files" },
    ]),
    specWith("app_cache", []),
  ];
  for (const DryRun of [true, false, false]) {
    collect.mock.resetCalls();
    await run(services.deployStack("app", StackSpec.parse({ Services, DryRun })));
    assert.equal(collect.mock.calls.filter(({ arguments: [rpc] }) => rpc === surveyRpc).length, 1);
  }
});

const startFirst = { Update: { Order: "start-first" } };
for (const [what, files, expected] of [
  ["a new anonymous volume", [specWith("app_db", [])], /pinned by anonymous volume \/data/],
  ["start-first at a VOLUME", [specWith("app_db", [], startFirst)], /the anonymous volume at \/data/],
  [
    "replicas at a VOLUME",
    [specWith("app_db", [volume()], { Replicas: 2 })],
    /where the image keeps its data/,
  ],
  [
    "a second service at a VOLUME",
    [specWith("app_db", [volume()]), specWith("app_twin", [volume()], {}, ["serve"])],
    /is writing to data with the same command/,
  ],
] as const)
  test(`the answer for ${what} doesn't depend on whether a node has the image`, async (t) => {
    const answers = [];
    for (const isCached of [true, false]) {
      const { fixture, services, run } = await threeHosts(t, async () => (isCached ? undefined : database));
      if (isCached) fixture.host(3).containers.images.set("db:1", database);
      for (const DryRun of [true, false])
        answers.push(
          await run(services.deployStack("app", StackSpec.parse({ Services: files, DryRun }))).then(
            (plan) => plan.map(({ Placement }) => Placement).join(),
            String,
          ),
        );
    }
    assert.match(String(answers[0]), expected);
    assert.deepEqual(answers, Array(4).fill(answers[0]));
  });

test("an unreadable image fails only a real deploy whose answer depends on it", async (t) => {
  const { services, run } = await threeHosts(t);
  const deploy = (Replicas: number, DryRun = false) =>
    run(
      services.deployStack(
        "app",
        StackSpec.parse({ Services: [specWith("app_db", [volume()], { Replicas })], DryRun }),
      ),
    );
  await deploy(2, true);
  await assert.rejects(deploy(2), { code: "IMAGE_UNAVAILABLE" });
  await deploy(1);
});

test("schedules a service on the node that already has the service's volume", async (t) => {
  const { fixture, services, run, addVolume, update, list } = await threeHosts(t);
  addVolume(3);
  const { Warnings, Placement } = await run(services.createService(specWith("db", [volume()])));
  assert.deepEqual(Warnings, []);
  assert.match(String(Placement), /^on host3, pinned by volume data \(existing\)/);
  assert.deepEqual([fixture.counts(), await list()], [[0, 0, 1], ["host3 present db.1"]]);
  assert.deepEqual((await services.service("db")).BoundNodes, { [fixture.idOf(3)]: ["data"] });
  for (const change of [{ ForceUpdate: 1 }, { Replicas: 0 }, { Replicas: 1 }])
    assert.deepEqual((await update(change)).Warnings, []);
  await assert.rejects(update({ Replicas: 2 }), { code: "VOLUME_IN_USE" });
  await update({ Replicas: 2, AllowMultipleWriters: true });
  assert.deepEqual(fixture.counts(), [0, 0, 2]);
});

/** Leaves the volume of a removed service on host2, with a newer copy on host3. */
async function withNewerCopy(t: TestContext) {
  const hosts = await threeHosts(t);
  const { services, run, addVolume } = hosts;
  addVolume(2);
  await run(services.createService(specWith("db", [volume()])));
  await run(services.removeService("db"));
  addVolume(3);
  return hosts;
}

for (const name of ["db", "renamed"])
  test(`a service recreated as ${name} is refused until it chooses between two copies`, async (t) => {
    const { fixture, services, run } = await withNewerCopy(t);
    const spec = specWith(name, [volume()]);
    const message = /last used on host2, but host3 has data.*node.hostname==host2.*release --to host3 data/;
    await assert.rejects(run(services.createService(spec)), message);
    const plan = StackSpec.parse({ Services: [spec], DryRun: true });
    await assert.rejects(run(services.deployStack("app", plan)), message);

    await run(services.createService({ ...spec, Constraints: ["node.hostname==host2"] }));
    const { Version } = await services.service(name);
    await run(services.updateService(name, { ...spec, ForceUpdate: 1 }, Version));
    assert.deepEqual(fixture.counts(), [0, 1, 0]);
  });

test("suggests rebinding when a recreated service is constrained to another copy", async (t) => {
  const { fixture, services, run } = await withNewerCopy(t);
  const spec = specWith("db", [volume()], { Constraints: ["node.hostname==host3"] });
  await assert.rejects(run(services.createService(spec)), /run weft volume release --to host3 data/);
  await run(services.releaseVolume("data", { to: "host3" }));
  assert.deepEqual((await run(services.createService(spec))).Warnings, []);
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("an unreachable node does not block recreating a service that is bound elsewhere", async (t) => {
  const { fixture, services, run } = await withNewerCopy(t);
  await fixture.host(3).powerOff();
  await run(services.createService(specWith("db", [volume()])));
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("a daemon crash does not reschedule a task that uses an NFS volume", async (t) => {
  const { fixture, services, run, addVolume, list } = await threeHosts(t);
  for (const number of [2, 3])
    addVolume(number, { Options: specWith("db", [nfs]).Container.Command.Mounts[0]?.Volume?.Options });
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

test("refuses to start with an empty volume if the data is in a Docker Engine that was not added", async (t) => {
  const { fixture, services, run, addVolume } = await threeHosts(t);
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

test("a dry run fails like the deploy, based on what the nodes report", async (t) => {
  const { fixture, services, run, addVolume } = await threeHosts(t);
  const { images, foreign } = fixture.host(2).containers;
  const deploy = (mounts: readonly object[], fields = {}) =>
    run(services.deployStack("app", StackSpec.parse({ Services: [specWith("app_db", mounts)], ...fields })));
  images.set("db:1", database);
  const locations = [addVolume(2)];
  const program = programOf({ Image: "db", Rootfs: "", Args: ["serve"] });
  foreign.add({ name: "old", program, labels: {}, locations });
  for (const DryRun of [true, false])
    await assert.rejects(deploy([volume()], { DryRun }), /container old on host2 .* same command/);
  foreign.clear();
  await deploy([volume()]);

  for (const DryRun of [true, false])
    await assert.rejects(deploy([volume("new")], { DryRun }), /without its data.*volume data on host2/);
  await deploy([volume("new")], { AbandonData: true });
  addVolume(fixture.counts().indexOf(1) + 1, { Name: "new" });
  await assert.rejects(run(services.rollbackService("app_db")), /without its data.*volume new/);
  await run(services.rollbackService("app_db", { abandonData: true }));
});
