import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { HostServices, Services } from "../../../src/services/index.ts";
import { blockedTable } from "../../../src/services/model/blocked.ts";
import { serviceTable, taskTable, templateTable, virtualTable } from "../../../src/services/model/records.ts";
import { runOneOff } from "../../../src/services/run-one-off.ts";
import { ServiceSlot } from "../../../src/services/scheduler/slot.ts";
import { defaultBatchLimits } from "../../../src/services/scheduler/work-queue.ts";
import { SentTasks } from "../../../src/services/task-list.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { ServiceWorld, worldOf } from "./service-world.ts";
import { nodeAt, placementOf, problemsOf, specWith } from "./stateful-world.ts";

const message = "scheduling failed and will be retried: boom";

/** Makes the scheduler throw whenever it decides about a slot that `isBroken` selects. */
function breakDecisions(t: TestContext, isBroken = ({ service }) => service.spec.Name === "bad") {
  const { requeueAt, add } = ServiceSlot.prototype;
  const failing = (original) =>
    function (...args) {
      if (isBroken(this)) throw new Error("boom");
      return original.apply(this, args);
    };
  t.mock.method(ServiceSlot.prototype, "add", failing(add));
  t.mock.method(ServiceSlot.prototype, "requeueAt", failing(requeueAt));
}

/** Runs three services on the first node, and then adds an empty node. */
async function threeServices(fields = {}) {
  const world = await worldOf(1);
  for (const name of ["api", "bad", "web"]) await world.services.create(specWith(name, [], fields));
  await world.run(10_000);
  await world.addNode();
  return world;
}

const corrupt = ({ store }: Pick<ServiceWorld, "store">, key: string) =>
  store.transact((transaction) => transaction.put(key, "garbage"));

test("replaces a dead node's other tasks while one service's decision throws", async (t) => {
  const world = await threeServices();
  breakDecisions(t);
  world.silent.add(nodeAt(world, 1).id);
  await world.run(1000);
  assert.deepEqual([placementOf(world), problemsOf(world)], ["api.1@2 bad.1@1 web.1@2", message]);
  assert.equal(world.services.status([world.services.find("bad")])[0].isSettled, false);

  t.mock.restoreAll();
  await world.run(2000);
  assert.deepEqual([placementOf(world), problemsOf(world)], ["api.1@2 bad.1@2 web.1@2", ""]);
});

test("keeps none of a service's writes if one of them throws", async (t) => {
  const world = await worldOf(1);
  const put = taskTable.put.bind(taskTable);
  t.mock.method(taskTable, "put", (transaction, key, task) => {
    if (task.name.startsWith("bad.2")) throw new Error("boom");
    put(transaction, key, task);
  });
  for (const name of ["bad", "web"]) await world.services.create(specWith(name, [], { Replicas: 2 }));
  await world.run(1000);
  assert.deepEqual([placementOf(world), problemsOf(world)], ["web.1@1 web.2@1", message]);
  assert.deepEqual([taskTable.list(world.store).length, templateTable.list(world.store).length], [2, 1]);
});

test("retries with backoff and without writing, even if the service's other batches succeed", async (t) => {
  const world = new ServiceWorld("services", { ...defaultBatchLimits, slots: 1 });
  await world.addNode();
  breakDecisions(t, ({ key }) => key === 2);
  await world.services.create(specWith("bad", [], { Replicas: 3 }));
  const [delays, revisions] = [[], []];
  for (let round = 0; round < 8; round++) {
    delays.push(Math.min(await world.decide(), world.now + 60_000) - world.now);
    revisions.push(world.store.revision);
    assert.equal(problemsOf(world), message);
    world.now += delays.at(-1);
  }
  assert.deepEqual(delays.slice(0, 4), [1000, 2000, 4000, 8000]);
  assert.ok(Math.max(...delays) <= 30_000);
  assert.equal(revisions[2], revisions[1]);
});

test("retries a changed service immediately, and doesn't blame it for the previous version", async (t) => {
  const world = await worldOf(1);
  breakDecisions(t, ({ service }) => service.version === 1);
  await world.put({});
  await world.run(20_000);
  await world.put({ Replicas: 2 });
  assert.equal(problemsOf(world), "");
  await world.run(500);
  assert.equal(placementOf(world), "web.1@1 web.2@1");
});

test("a new leader forgets a blocked service that has been removed", async (t) => {
  const world = await worldOf(1);
  breakDecisions(t);
  await world.services.create(specWith("bad", []));
  await world.decide();
  await world.services.remove("bad");
  world.electLeader();
  await world.decide();
  assert.deepEqual(blockedTable.list(world.store), []);
});

test("doesn't blame a service for a failed commit", async (t) => {
  const world = await worldOf(1);
  await world.put({});
  const transact = world.store.transact.bind(world.store);
  const failToCommit = (work) =>
    transact((transaction) => {
      work(transaction);
      throw new WeftError("NO_QUORUM", "no quorum");
    });
  t.mock.method(world.store, "transact", failToCommit, { times: 1 });
  await assert.rejects(world.decide(), { code: "NO_QUORUM" });
  assert.equal(problemsOf(world), "");
});

test("schedules, lists and finds the other services while one's record is unreadable", async () => {
  const world = await threeServices();
  await corrupt(world, serviceTable.keyPrefix + world.services.find("bad").id);
  world.electLeader();
  world.silent.add(nodeAt(world, 1).id);
  await world.run(1000);
  assert.equal(placementOf(world), "api.1@2 bad.1@1 web.1@2");
  assert.deepEqual(
    world.services
      .status()
      .map(({ spec }) => spec.Name)
      .sort(),
    ["api", "web"],
  );
  assert.equal(world.services.find("web").spec.Name, "web");
  assert.throws(() => world.services.find("bad"), { code: "STORE" });

  const stop = new AbortController();
  const run = world.services.orchestratorJob(stop.signal).run({ runAgainIn: () => {} });
  await assert.rejects(run, /cannot read record services\//);
  stop.abort();
});

test("reports the status of the other services if one's can't be determined", async () => {
  const world = await threeServices();
  await corrupt(world, `${virtualTable.keyPrefix}${world.services.find("bad").id}/network`);
  const counts = world.services
    .status()
    .map(({ spec, running, unknown }) => `${spec.Name} ${running} ${unknown}`);
  assert.deepEqual(counts.sort(), ["api 1 0", "bad 0 1", "web 1 0"]);
  assert.match(
    problemsOf(world),
    /^cannot determine the service's status: cannot read record virtual-services/,
  );
});

for (const when of ["before", "during"])
  test(`a rebalance continues past a service that is blocked ${when} its move`, async (t) => {
    const world = await threeServices({ Replicas: 2, Ports: [{ Target: 80 }] });
    const moves = () => world.services.rebalanceProgress().Replicas;
    breakDecisions(
      t,
      ({ service, stored }) => service.spec.Name === "bad" && (when === "before" || stored.length > 1),
    );
    await world.services.rebalance();
    world.onStep = () => assert.ok(blockedTable.list(world.store).length <= 1);
    await world.run(60_000);
    const outcomes = moves().map(({ Replica, State }) => `${Replica.slice(0, 3)} ${State}`);
    const failed = when === "during" ? ["bad failed"] : [];
    assert.deepEqual(outcomes.sort(), ["api moved", ...failed, "web moved"]);
    assert.ok(world.services.rebalanceProgress().Done);
  });

test("doesn't blame other services for an error in a move that is in progress", async (t) => {
  const world = await worldOf(1);
  await world.services.create(specWith("bad", [], { Replicas: 2, Ports: [{ Target: 80 }] }));
  await world.run(10_000);
  await world.addNode();
  await world.services.rebalance();
  await world.decide();
  breakDecisions(t);
  const { id } = await world.services.create(specWith("web", []));
  await world.decide();
  assert.equal(world.services.index.tasksOf(id).length, 1);
});

test("every manager shows the error as the task's message", async (t) => {
  const fixture = await ServiceFixture.create(3, 3);
  await fixture.serve("bad");
  const { node, policies } = fixture.host(2);
  const api = new HostServices(node, node.manager.clock, async () => "", policies);
  const sent = new SentTasks(node);
  const streamed = () => sent.update(Services.of(node.manager).tasks()).Tasks.map(({ Message }) => Message);
  assert.deepEqual(streamed(), [""]);
  breakDecisions(t);
  await fixture.cluster.during(Services.of(fixture.manager).restart("bad"));
  await fixture.pass(1);
  assert.deepEqual([streamed(), (await api.service("bad")).Problems], [[message], [message]]);
});

test("a one-off command fails instead of waiting for a blocked job", async (t) => {
  const fixture = await ServiceFixture.create(1);
  await fixture.serve("web", { Replicas: 0 });
  breakDecisions(t, ({ service }) => service.oneOff !== undefined);
  const run = runOneOff(fixture.host(1).node, "web", { Args: [], Env: [] }, {}, new AbortController().signal);
  await assert.rejects(fixture.cluster.during(run), { message: `cannot start the command: ${message}` });
});

test("lists every service even if one's data can't be located", async (t) => {
  const fixture = await ServiceFixture.create(1);
  for (const name of ["bad", "web"]) await fixture.serve(name, { Replicas: 0 });
  const { node, policies } = fixture.host(1);
  const services = Services.of(node.manager);
  const status = services.status.bind(services);
  // Only locating the data reads the mounts of a service whose status is known.
  const withoutMounts = (one) =>
    one.spec.Name === "bad" ? { ...one, spec: { ...one.spec, Replicas: 1, Container: {} } } : one;
  t.mock.method(services, "status", (records) => status(records).map(withoutMounts));
  const listed = await new HostServices(node, node.manager.clock, async () => "", policies).services({});
  assert.deepEqual(
    listed.map(({ Problems }) => Problems.join().split(":")[0]),
    ["cannot locate its data", ""],
  );
});
