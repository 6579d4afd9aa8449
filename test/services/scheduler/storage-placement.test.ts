import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeRecord } from "../../../src/cluster/index.ts";
import { nodeStatus, nodeTable } from "../../../src/cluster/index.ts";
import { WorkQueue } from "../../../src/services/scheduler/work-queue.ts";
import { boundNodes, pinsOf, viewOf } from "../../../src/services/storage/pins.ts";
import { changeStorage, isBound, storageTable } from "../../../src/services/storage/record.ts";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";
import { nfs, nodeAt, placementOf, problemsOf, specWith, volume } from "../manager/stateful-world.ts";
import { type Definition, forced, hostPath, on, owned, StorageWorld } from "../storage/storage-world.ts";

const disruptions: Readonly<Record<string, (world: ServiceWorld) => Promise<unknown>>> = {
  "an update": (world) => world.put({ ForceUpdate: 1 }),
  "a crash": (world) => Promise.all(world.running.map((task) => world.fail(task))),
  "scaling to zero": async (world) => {
    const { Replicas } = world.services.find("web").spec;
    await world.put({ Replicas: 0 });
    await world.run(2000);
    await world.put({ Replicas });
  },
  "removing and redeploying": async (world) => {
    const { spec } = world.services.find("web");
    await world.services.remove("web");
    await world.run(2000);
    await world.services.create(spec);
  },
  "a drain": async (world) => {
    await world.changeNode(nodeAt(world, 2), { availability: "drain" });
    await world.run(5000);
    assert.equal(placementOf(world), "");
    assert.match(problemsOf(world), /is on node host2, which is set to drain.*weft node activate host2/);
    await world.changeNode(nodeAt(world, 2), { availability: "active" });
  },
  "a partition": async (world) => {
    world.silent.add(nodeAt(world, 2).id);
    await world.run(5000);
    assert.match(
      problemsOf(world),
      /is on node host2, which is down.*power it off.*weft volume release --force --node host2 data/,
    );
    world.silent.clear();
  },
};

for (const [what, disrupt] of Object.entries(disruptions))
  test(`keeps replicas on the node that has their volume after ${what}`, async () => {
    for (const [name, Replicas] of [
      ["data", 1],
      ["data", 2],
      ["data{{.Task.Slot}}", 2],
      ["data{{.Node.Hostname}}", 1],
    ] as const) {
      const world = await worldOf(2);
      await world.changeNode(nodeAt(world, 1), { availability: "pause" });
      await world.services.create(specWith("web", [volume(name)], { Replicas }));
      await world.run(2000);
      await world.changeNode(nodeAt(world, 1), { availability: "active" }); // now the scheduler's first choice
      await disrupt(world);
      await world.run(20_000);
      assert.equal(placementOf(world), Replicas === 1 ? "web.1@2" : "web.1@2 web.2@2", name);
    }
  });

test("retries a stranded task by the cause of its wait, however the message is worded", async (t) => {
  const world = await worldOf(1);
  await world.services.create(specWith("web", [volume()]));
  await world.run(2000);
  const track = t.mock.method(WorkQueue.prototype, "track");
  const after = async (fields: Partial<NodeRecord>) => {
    await world.changeNode(nodeAt(world, 1), fields);
    await world.run(5000);
    const slots = track.mock.calls.map(({ arguments: [slot] }) => slot);
    return { message: problemsOf(world), key: slots.findLast(({ key }) => key === 1)?.waitsFor };
  };
  const drained = await after({ availability: "drain" });
  const renamed = await after({ hostname: "renamed" });
  assert.notEqual(renamed.message, drained.message);
  assert.equal(renamed.key, drained.key);

  world.silent.add(nodeAt(world, 1).id);
  assert.notEqual((await after({})).key, drained.key);
});

test("pins a writable local volume to the node where a replica first starts", async () => {
  for (const [mount, fields, fault, count] of [
    [volume(), {}, undefined, 1],
    [volume(), {}, "no such program", 0],
    [volume(), { Mode: "global" }, undefined, 0],
    [volume("data", { ReadOnly: true }), {}, undefined, 0],
    [volume("data", { Volume: { Options: { type: "tmpfs", device: "tmpfs" } } }), {}, undefined, 0],
    [volume("data{{.Task.ID}}"), {}, undefined, 0],
    [nfs, {}, undefined, 0],
  ] as const) {
    const world = await worldOf(1);
    world.fault = () => fault;
    world.faultState = "rejected";
    await world.services.create(specWith("web", [mount], fields));
    await world.run(3000);
    assert.equal(
      storageTable.list(world.store).filter(isBound).length,
      count,
      JSON.stringify([mount, fields, fault]),
    );
  }
});

test("a volume stays pinned to its node when a replacement task fails to start", async () => {
  const world = await worldOf(2);
  await world.services.create(specWith("web", [volume()]));
  await world.run(2000);
  world.fault = () => "no such program";
  world.faultState = "rejected";
  await world.put({ ForceUpdate: 1 });
  await world.run(20_000);
  assert.deepEqual(
    storageTable.list(world.store).map(({ node }) => node.hostname),
    ["host1"],
  );
});

test("a task that a paused update restarts doesn't record abandoned data again", async () => {
  const world = await StorageWorld.create();
  await world.deploy({ db: on(1) });
  world.has("data");
  assert.equal(world.records, "data@1 current app_db.1");

  world.abandonsData = true;
  await world.deploy({ db: { ...on(1), Image: "postgres:typo", Mounts: [owned("new")] } });
  world.abandonsData = false;
  assert.equal(world.services.find("app_db").update?.state, "paused");

  const crashed = world.running[0] ?? assert.fail("the previous task should still be running");
  await world.fail(crashed);
  await world.run(30_000);
  const restarted = world.running[0] ?? assert.fail("the task should have restarted");
  assert.notEqual(restarted.id, crashed.id);
  assert.equal(restarted.container.Command.Mounts[0]?.Source, "data");
  assert.equal(world.records, "data@1 current (app_db.1)");

  // The corrected deploy needs no second --abandon-data.
  await world.deploy({ db: { ...on(1), Mounts: [owned("new")] } });
  assert.equal(world.records, "data@1 current (app_db.1), new@1 current app_db.1");
});

/** Starts `app_db` on the first node, where it writes to /srv/data by default. */
async function withDirectory(db: Definition = {}): Promise<StorageWorld> {
  const world = await StorageWorld.create();
  await world.has("/srv/data").deploy({ db: { Mounts: [hostPath()], ...db } });
  assert.match(placementOf(world), /^app_db.1@1/);
  return world;
}

async function drain(world: StorageWorld): Promise<void> {
  await world.changeNode(nodeAt(world, 1), { availability: "drain" });
  await world.run(10_000);
}

for (const [what, db, placement] of [
  ["a host directory", {}, ""],
  ["a host directory and manual failover", { Failover: "manual" }, ""],
  ["a host directory per replica", { Replicas: 2, Mounts: [hostPath("/srv/{{.Task.Slot}}")] }, "app_db.2@2"],
  ["a host directory and auto failover", { Failover: "auto" }, "app_db.1@2"],
  ["the same host directory for all replicas", { Replicas: 2, Image: "web" }, ""],
  ["a directory on NFS", { Mounts: [hostPath("/nfs/data")] }, "app_db.1@2"],
  ["a log directory", { Mounts: [hostPath("/var/log/nginx")] }, "app_db.1@2"],
  ["data mounted at /var/log", { Mounts: [{ ...hostPath(), Target: "/var/log/kafka" }] }, ""],
  ["a directory of sockets", { Mounts: [hostPath("/var/run/dbus")] }, "app_db.1@2"],
] as const) {
  const isPinned = !placement.includes("app_db.1");
  test(`a replica with ${what} ${isPinned ? "waits for" : "leaves"} a drained node`, async () => {
    const world = await withDirectory(db);
    await drain(world);
    assert.equal(placementOf(world), placement);
    assert.equal(
      nodeAt(world, 1).id in boundNodes(viewOf(world.store), world.services.find("app_db")),
      isPinned,
    );
    await world.changeNode(nodeAt(world, 1), { availability: "active" });
    await world.run(10_000);
    assert.equal(placementOf(world).includes("app_db.1@1"), isPinned);
  });
}

test("the command that moves a replica replaces its hostname constraint", async () => {
  const world = await withDirectory(on(1));
  await drain(world);
  assert.match(
    problemsOf(world),
    /--constraint-rm '?node.hostname==host1'? --constraint-add node.hostname==NODE/,
  );
});

test("a directory no longer pins a replica once it is mounted read-only", async () => {
  const world = await withDirectory();
  await world.deploy({ db: { Mounts: [{ ...hostPath(), ReadOnly: true }] } });
  await drain(world);
  assert.equal(placementOf(world), "app_db.1@2");
});

test("a replica that leaves with its network directory tells the new node to expect one", async () => {
  const world = await withDirectory({ Mounts: [hostPath("/nfs/data")] });
  await drain(world);
  assert.deepEqual(world.running[0]?.spec.sharedDirectories, ["/nfs/data"]);
});

test("a replica leaves its directory on a lost node only with the printed commands", async () => {
  const world = await withDirectory();
  const lost = nodeAt(world, 1);
  world.silent.add(lost.id);
  await world.run(10_000);
  assert.match(
    problemsOf(world),
    /may still be running.* directory .srv.data is on node host1, which is down.* node rm --force host1, .* update --abandon-data --constraint-add node.hostname==NODE app_db\. .* --failover auto/,
  );
  await assert.rejects(world.update("app_db", on(2)), /leave behind directory .srv.data on host1/);
  await forced(() => world.restart("app_db"))(world);
  await forced(() => world.update("app_db", on(2)))(world);
  assert.equal(placementOf(world), "", "the first task may still be writing");

  await world.store.transact((transaction) => nodeTable.delete(transaction, lost.id));
  await world.run(10_000);
  assert.equal(placementOf(world), "app_db.1@2");
  assert.equal(world.records, "/srv/data@1 released, /srv/data@2 current app_db.1");
});

test("a removed node's directory keeps its replica waiting until it is abandoned", async () => {
  const world = await withDirectory();
  const lost = nodeAt(world, 1).id;
  world.silent.add(lost);
  await world.store.transact((transaction) => nodeTable.delete(transaction, lost));
  await world.restart("app_db");
  assert.match(problemsOf(world), /is on node host1, which was removed/);
  await forced(() => world.update("app_db", on(2)))(world);
  assert.equal(placementOf(world), "app_db.1@2");
});

for (const [what, db] of [
  ["volume", {}],
  ["directory", { Mounts: [hostPath()] }],
  ["anonymous volume", { Mounts: [] }],
] as const)
  test(`a task with a ${what} on a host that answers may still be running, and nobody is told to abandon it`, async () => {
    const world = Object.assign(await StorageWorld.create(), { fillsAnonymous: true });
    await world.deploy({ db });
    const { name } = world.running[0] ?? assert.fail();
    world.statuses.set(nodeAt(world, 1).id, nodeStatus("daemon-crashed"));
    await world.run(10_000);
    assert.match(
      problemsOf(world),
      new RegExp(`^task ${name} may still be running.* Start or repair weft's daemon on host1$`),
    );

    // Not even other storage lets a second database start.
    await forced(() => world.deploy({ db: { Mounts: [{ Type: "tmpfs", Target: "/data" }] } }))(world);
    assert.equal(placementOf(world), "");
  });

test("a directory pins its replica again after an update that abandoned it is rolled back", async () => {
  const world = await withDirectory();
  world.abandonsData = true;
  await world.deploy({ db: { Mounts: [hostPath()], Image: "postgres:typo", ...on(2) } });
  world.abandonsData = false;
  await world.rollBack("app_db");
  await drain(world);
  assert.equal(placementOf(world), "");
});

test("a replica with disposable files returns to them when it can", async () => {
  const world = await withDirectory({ Failover: "auto" });
  await world.create("busy", { Mounts: [], ...on(1) });
  await world.fail(world.running.find(({ name }) => name.startsWith("app_db")) ?? assert.fail());
  await world.run(30_000);
  assert.equal(placementOf(world), "app_db.1@1 busy.1@1");
});

for (const hasFiles of [true, false])
  test(`an anonymous volume ${hasFiles ? "with a file pins" : "without files doesn't pin"} its slot`, async () => {
    const world = Object.assign(await StorageWorld.create(), { fillsAnonymous: hasFiles });
    await world.deploy({ db: { Mounts: [], Replicas: 2 } });
    await drain(world);
    assert.equal(placementOf(world), hasFiles ? "app_db.2@2" : "app_db.1@2 app_db.2@2");
    await world.changeNode(nodeAt(world, 1), { availability: "active" });
    await world.run(10_000);
    assert.deepEqual(
      world.running.flatMap(({ spec }) => spec.requiredVolumes ?? []),
      hasFiles ? ["app_db.anonymous.data"] : [],
    );
  });

test("a file that appears while a replacement is prepared elsewhere keeps the slot in place", async () => {
  const world = await StorageWorld.create();
  await world.deploy({ db: { Mounts: [] } });
  const { id: Task, node = assert.fail() } = world.running[0] ?? assert.fail();
  await world.changeNode(nodeAt(world, 1), { availability: "drain" });
  await world.decide();
  const Anonymous = [{ Target: "/data", HasFiles: true }];
  await world.services.report(node, { Tasks: [{ Task, State: "running", Message: "", Anonymous }] });
  await world.run(10_000);
  assert.doesNotMatch(placementOf(world), /@2/);
});

test("files that a lost node reports after its slot has failed over are released", async () => {
  const world = await StorageWorld.create();
  await world.deploy({ db: { Mounts: [] } });
  const { id: Task, node = assert.fail() } = world.running[0] ?? assert.fail();
  world.silent.add(node);
  await world.run(10_000);
  const Anonymous = [{ Target: "/data", HasFiles: true }];
  await world.services.report(node, { Tasks: [{ Task, State: "shutdown", Message: "", Anonymous }] });
  assert.equal(world.records, "app_db.anonymous.data@1 released");
  assert.equal(placementOf(world), "app_db.1@2");
});

test("a reader waits when a label change takes it away from its storage", async () => {
  const world = await StorageWorld.create();
  await world.changeNode(nodeAt(world, 1), { labels: { backup: "yes" } });
  const reader = {
    Image: "backup",
    Mounts: [{ ...owned(), ReadOnly: true }],
    Constraints: ["node.labels.backup==yes"],
  };
  await world.deploy({ db: {}, reader });
  await world.changeNode(nodeAt(world, 1), { labels: {} });
  await world.changeNode(nodeAt(world, 2), { labels: { backup: "yes" } });
  await world.run(10_000);
  assert.equal(placementOf(world), "app_db.1@1");
  assert.match(problemsOf(world), /is on node host1, which does not match the service's constraints/);
});

test("a reader that an upgrade finds away from its storage still restarts there", async () => {
  const world = await StorageWorld.create();
  await world.deploy({ reader: { Mounts: [{ ...owned(), ReadOnly: true }], ...on(2) } });
  const { id, hostname } = nodeAt(world, 1);
  const users = [{ service: "db", slot: 1, target: "/data" }];
  await world.store.transact((transaction) =>
    changeStorage(transaction, (storage) =>
      storage.put({ source: "data", node: { id, hostname }, state: "current", users, changed: 0 }),
    ),
  );
  await world.fail(world.running[0] ?? assert.fail());
  await world.run(30_000);
  assert.equal(placementOf(world), "app_reader.1@2");
});

test("a global service isn't pinned by another service's volume", async () => {
  const world = await StorageWorld.create();
  await world.deploy({ db: {}, agent: { Image: "backup", Mode: "global" } });
  assert.deepEqual(pinsOf(viewOf(world.store), world.services.find("app_agent"), 0), []);
});

test("a removed node's volume needs a release, but no --force", async () => {
  const world = await StorageWorld.create();
  await world.deploy({ db: {} });
  await world.store.transact((transaction) => nodeTable.delete(transaction, nodeAt(world, 1).id));
  await world.run(10_000);
  assert.match(problemsOf(world), /which was removed.* run weft volume release --node host1 data$/);
});
