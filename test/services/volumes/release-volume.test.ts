import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type NodeRecord, nodeTable } from "../../../src/cluster/index.ts";
import { shortId } from "../../../src/core/index.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { specWith, volume } from "../manager/stateful-world.ts";
import { threeHosts } from "../three-hosts.ts";

/** Runs the service `db` on host2, where it has data in a named volume or at its image's `VOLUME`. */
async function withWriter(t: TestContext, kind: "named" | "anonymous" = "named") {
  const hosts = await threeHosts(t);
  const { fixture, services, run, addVolume, update } = hosts;
  const Name = kind === "named" ? "data" : "db.anonymous.data";
  for (const { containers } of fixture.cluster.hosts)
    containers.images.set("db:1", { Entrypoint: [], Cmd: ["serve"], Volumes: ["/data"] });
  addVolume(2, { Name });
  const mounts = kind === "named" ? [volume()] : [];
  await run(services.createService(specWith("db", mounts, { Constraints: ["node.hostname==host2"] })));
  await update({ Constraints: [] });
  return {
    ...hosts,
    Name,
    host: fixture.host(2),
    release: (force: boolean) => run(services.releaseVolume(Name, { force })),
    removeNode: (force: boolean) => run(new HostCluster(fixture.host(1).node).removeNode("host2", { force })),
    problems: async () => (await services.service("db")).Problems.join("\n"),
  };
}

for (const kind of ["named", "anonymous"] as const) {
  test(`never releases a writer's ${kind} volume while its host answers`, async (t) => {
    const { fixture, services, host, run, release, removeNode, problems } = await withWriter(t, kind);
    const tasks = fixture.tasks();
    await assert.rejects(release(true), /is in use by task db.1/);
    await host.kill();
    await fixture.pass(30);
    assert.equal(fixture.statusOf(2), "down: daemon exited unexpectedly");

    assert.match(await problems(), /may still be running.*Start or repair weft's daemon/s);
    const messages = (await services.tasks("db")).map(({ Message }) => Message);
    assert.doesNotMatch([await problems(), ...messages].join(), /release|abandon/);
    for (const force of [false, true])
      await assert.rejects(release(force), { code: "VOLUME_IN_USE", message: /Start or repair/ });
    await assert.rejects(removeNode(false), { code: "NODE_IN_USE", message: /may still be writing/ });

    await run(host.start());
    assert.deepEqual([fixture.tasks(), await problems()], [tasks, ""]);
  });

  test(`releases a writer's ${kind} volume on an unreachable host only with force`, async (t) => {
    const { fixture, host, Name, release, removeNode, problems } = await withWriter(t, kind);
    const [, running] = fixture.tasks();
    for (const number of [1, 3]) fixture.cluster.cut(host, fixture.host(number));
    await fixture.pass(30);
    assert.match(await problems(), RegExp(`may still be running.*release --force --node host2 ${Name}`, "s"));
    await assert.rejects(release(false), /powered off, and then use --force/);
    await assert.rejects(removeNode(false), /may still be writing/);
    assert.deepEqual(fixture.tasks(), [[], running, []]);

    await release(true);
    assert.deepEqual([fixture.tasks().flat().length, await problems()], [2, ""]);
    fixture.cluster.heal();
    await fixture.pass(20);
    assert.deepEqual([fixture.tasks().flat().length, host.containers.running()], [1, []]);
  });

  test(`releases a stopped service's ${kind} volume to another node's copy`, async (t) => {
    const { fixture, Name, addVolume, update, release, list } = await withWriter(t, kind);
    await update({ Replicas: 0 });
    addVolume(3, { Name });
    assert.deepEqual(await release(false), { Node: "host2", Copies: ["host3"], ReleasedCopies: ["host2"] });
    await update({ Replicas: 1 });
    assert.deepEqual(
      [fixture.counts(), await list()],
      [
        [0, 0, 1],
        ["host2 present ", "host3 present db.1"],
      ],
    );
  });
}

for (const how of ["kill", "stop"] as const)
  test(`accepts force once a host goes off after its daemon's ${how}`, async (t) => {
    const { fixture, host, run, release } = await withWriter(t);
    await host[how]();
    await fixture.pass(30);
    await assert.rejects(release(true), /Start or repair/);
    await host.powerOff();
    await fixture.pass(20);
    await assert.rejects(release(false), /use --force/);
    await release(true);
    await run(host.start());
    assert.deepEqual([fixture.tasks().flat().length, host.containers.running()], [1, []]);
  });

test("needs no force after a clean shutdown of the host", async (t) => {
  const { fixture, host, release, problems } = await withWriter(t);
  await host.stop("shutdown");
  await fixture.pass(5);
  assert.doesNotMatch(await problems(), /may still be running/);
  await release(false);
  assert.equal(fixture.tasks().flat().length, 1);
});

test("does not recreate a deleted volume until the user unpins the volume from its node", async (t) => {
  const { fixture, services, run, update, list } = await threeHosts(t);
  await run(services.createService(specWith("db", [volume()])));
  await assert.rejects(run(services.releaseVolume("data", {})), { code: "VOLUME_IN_USE" });
  await assert.rejects(run(services.releaseVolume("data", { node: "host2" })), { code: "VOLUME_NOT_FOUND" });
  await update({ Replicas: 0 });
  fixture.host(1).containers.volumes.clear();
  await update({ Replicas: 1 });
  assert.match((await services.service("db")).Problems.join(), /volume data has disappeared from node host1/);
  assert.deepEqual([fixture.counts(), await list()], [[0, 0, 0], ["host1 missing db.1"]]);
  await run(services.releaseVolume("data", { node: "host1" }));
  assert.match((await list()).join(), /^host\d present db.1$/);
});

test("unpinning a volume from a dead node lets the task move to a node with a restored copy", async (t) => {
  const { fixture, services, run, addVolume, list } = await threeHosts(t);
  addVolume(2);
  await run(services.createService(specWith("db", [volume()])));
  await fixture.host(2).powerOff();
  await fixture.pass(15);
  await assert.rejects(
    run(services.createService(specWith("other", [volume("new")]))),
    /cannot check whether node host2/,
  );
  await run(new HostCluster(fixture.host(1).node).removeNode("host2", { force: true }));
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

test("moving a volume requires an explicit destination if other nodes have stale copies", async (t) => {
  const { fixture, services, run, addVolume, update } = await threeHosts(t);
  const release = (to?: string) => run(services.releaseVolume("data", { to }));
  const restart = async () => {
    await update({ Replicas: 1 });
    const counts = fixture.counts();
    await update({ Replicas: 0 });
    return counts;
  };
  addVolume(1);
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
  const { fixture, services, run, addVolume, update } = await threeHosts(t);
  addVolume(1);
  await run(services.createService(specWith("db", [volume()])));
  for (const number of [2, 1]) {
    await update({ Replicas: 0 });
    addVolume(number);
    await run(services.releaseVolume("data", {}));
    await update({ Replicas: 1 });
    assert.equal(fixture.counts().indexOf(1) + 1, number);
  }
});

test("refuses to unpin a volume from its node while another node is unreachable", async (t) => {
  const { fixture, services, run, update, list } = await threeHosts(t);
  await run(services.createService(specWith("db", [volume()])));
  await update({ Replicas: 0 });
  await fixture.host(3).stop();
  await assert.rejects(run(services.releaseVolume("data", {})), /cannot check whether node host3/);
  assert.deepEqual(await list(), ["host1 present db.1"]);
});

test("accepts the name that it prints for a node that rejoined under a taken hostname", async (t) => {
  const { fixture, services, run, addVolume } = await threeHosts(t);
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
  await run(services.releaseVolume("data", { to: name, force: true }));
  assert.deepEqual(
    [fixture.counts(), (await services.service("db")).BoundNodes],
    [[0, 0, 1], { [id]: ["data"] }],
  );

  await change({ availability: "drain" });
  assert.match(
    (await services.service("db")).Problems.join(),
    new RegExp(`activate ${name}, or move the data`),
  );
  addVolume(1);
  assert.deepEqual((await run(services.releaseVolume("data", { node: name, to: "host1" }))).Copies, [
    "host1",
  ]);
});
