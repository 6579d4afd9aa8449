import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { createBackup, tablesWith } from "../../../src/cluster/index.ts";
import { boundVolumes, Services } from "../../../src/services/index.ts";
import { storageTable } from "../../../src/services/storage/record.ts";
import { reservedVolumes } from "../../../src/services/storage/reserved.ts";
import { reportBindings } from "../../../src/services/volumes/binding-recovery.ts";
import { specWith, volume } from "../manager/stateful-world.ts";
import { moveFixture } from "./move-fixture.ts";

/** The cluster of {@link moveFixture}, with a backup of its first state. */
async function withBackup(t: TestContext) {
  const hosts = await moveFixture(t);
  const { fixture, during } = hosts;
  const backUp = async () =>
    Buffer.concat(await createBackup(fixture.manager.store, tablesWith(fixture.cluster.features)));
  const first = await backUp();
  const { node } = fixture.host(1);
  const services = hosts.services();
  const run = async (work: Promise<unknown>) => {
    await during(work);
    await fixture.pass(20);
  };
  return {
    ...hosts,
    services,
    run,
    backUp,
    restore: (backup = first) => run(node.restore(backup, {})),
    reservedOn: async (number: number) => [...(await during(boundVolumes(fixture.host(number).node))).keys()],
    missingData: async (name = "db") => (await services.service(name)).MissingData ?? "",
    update: async (name: string, fields: object) => {
      const { Spec, Version } = await services.service(name);
      await run(services.updateService(name, { ...Spec, ...fields }, Version));
    },
  };
}

test("after a restore, a moved volume's service waits for the operator, and its advice works", async (t) => {
  const { fixture, services, run, move, restore, reservedOn, missingData } = await withBackup(t);
  await move();
  for (let restores = 0; restores < 2; restores++) {
    await restore();
    assert.deepEqual(fixture.counts(), [0, 0, 0]);
    assert.match(await missingData(), /weft volume release --node host2 --to host3 data\./);
    assert.deepEqual(await reservedOn(3), ["data"]);
  }
  await assert.rejects(
    run(services.restartService("db", { abandonData: true })),
    /host3 reports a newer copy/,
  );

  await run(services.releaseVolume("data", { node: "host2", to: "host3" }));
  assert.deepEqual([fixture.counts(), await missingData()], [[0, 0, 1], ""]);
});

test("after a restore, the operator can choose the older copy instead", async (t) => {
  const { fixture, services, run, move, restore, missingData } = await withBackup(t);
  await move();
  await restore();
  assert.match(await missingData(), /weft volume release --node host3 --to host2 data$/);
  await run(services.releaseVolume("data", { node: "host3", to: "host2" }));
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("after a restore, a service that had switched volumes does not start on the older one", async (t) => {
  const { fixture, write, update, restore, missingData } = await withBackup(t);
  const { Container } = specWith("db", [volume("new", { Target: "/data" })]);
  write(3, "new", "rows");
  await update("db", { Container, AbandonData: true });
  await restore();
  assert.deepEqual(fixture.counts(), [0, 0, 0]);
  assert.match(await missingData(), /latest data is in volume new on host3/);

  await update("db", { Container });
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("after a restore, a service that first started since the backup returns to its data", async (t) => {
  const { fixture, services, run, write, update, backUp, restore } = await withBackup(t);
  await run(services.createService(specWith("late", [volume("rows")], { Replicas: 0 })));
  const backup = await backUp();
  write(3, "rows", "rows");
  await update("late", { Replicas: 1 });
  await fixture.host(3).powerOff();
  await restore(backup);
  await run(Services.of(fixture.manager).update("late", specWith("late", [volume("rows")]), 1));
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
  assert.match((await services.service("late")).Problems.join(), /host3 has not reported its volumes/);

  await run(fixture.host(3).start());
  assert.deepEqual(fixture.counts(), [0, 1, 1]);
});

test("after a restore, a lost node does not hold up a database on another node", async (t) => {
  const { fixture, services, run, restore } = await withBackup(t);
  await run(services.restartService("db"));
  await fixture.host(3).powerOff();
  await restore();
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("the volumes of a service that is newer than the backup are never prunable", async (t) => {
  const { fixture, during, write, deploy, backUp, reservedOn } = await withBackup(t);
  const backup = await backUp();
  write(3, "rows", "rows");
  await deploy("late", ["rows"], { Constraints: ["node.hostname==host3"] });
  await fixture.host(3).stop();
  await during(fixture.host(1).node.restore(backup, {}));
  const { store } = fixture.manager;
  assert.throws(() => reservedVolumes(store, fixture.idOf(3)), /has not reported/);

  await during(fixture.host(3).start());
  await fixture.pass(20);
  assert.deepEqual(await reservedOn(3), ["rows"]);
});

test("a node cannot take over a binding, bind a volume to another node, or report outside a restore", async (t) => {
  const { fixture, services, run, during, backUp } = await withBackup(t);
  const [record = assert.fail()] = storageTable.list(fixture.manager.store);
  const own = { id: fixture.idOf(3), hostname: "host3" };
  const Records = [
    { ...record, node: { ...own, hostname: "host1" }, changed: Number.MAX_SAFE_INTEGER },
    { ...record, source: "other" },
  ];
  const report = async () => {
    const Restored = fixture.host(1).node.records.fabric?.restored ?? 0;
    await during(
      Promise.resolve(
        reportBindings.run({ manager: fixture.manager, node: own.id }, { Restored, Records }, ""),
      ),
    );
    return storageTable
      .list(fixture.manager.store)
      .map(({ source, node, state }) => `${source} ${node.hostname} ${state}`)
      .sort();
  };
  assert.deepEqual(await report(), ["data host2 current"]);

  await fixture.host(3).stop();
  await during(fixture.host(1).node.restore(await backUp(), {}));
  assert.deepEqual(await report(), ["data host2 disputed", "data host3 disputed"]);
  await fixture.pass(20);
  await run(services.releaseVolume("data", { node: "host3", to: "host2" }));
  await run(services.restartService("db"));
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});
