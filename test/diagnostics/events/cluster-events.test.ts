import assert from "node:assert/strict";
import { test } from "node:test";
import { type Event, type EventQuery, ServiceSpec } from "../../../src/api/index.ts";
import { clusterEvents, serveEvents } from "../../../src/diagnostics/events/cluster-events.ts";
import { clusterHistory, EventLog, probeFeature } from "../../../src/diagnostics/index.ts";
import { probeReportTable, reportProbeFailures } from "../../../src/diagnostics/probes/records.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { collectAll } from "../../api/fake-service.ts";
import { MemoryCluster } from "../../cluster/simulation/memory-cluster.ts";

/** Creates a manager and a worker. `eventsAfter` awaits an operation and returns the emitted events. */
async function twoHosts() {
  const emitted: string[] = [];
  const add = ({ Type, Action, Actor }: Parameters<EventLog["add"]>[0]) =>
    void emitted.push(`${Type} ${Action} ${Actor.Name.replace(/\.\w{12}$/, "")}`);
  const cluster = new MemoryCluster("events", [
    serviceFeature,
    probeFeature,
    clusterHistory(() => "", { add }, { info: () => {} }),
  ]);
  const [one, two] = [await cluster.add(), await cluster.add()];
  const eventsAfter = async (work: Promise<unknown>, seconds = 10) => {
    await cluster.during(work);
    await cluster.time.run(seconds * 1000);
    return emitted.splice(0);
  };
  return { cluster, one, two, historyOf: eventsAfter };
}

test("a manager emits leader, node, key, service and task events", async () => {
  const { one, two, historyOf: eventsAfter } = await twoHosts();
  const { manager } = one.node;
  const first = await eventsAfter(Promise.resolve());
  assert.deepEqual([first[0], first[1]], ["cluster leader host1", "node join host2"]);
  assert.deepEqual(await eventsAfter(Promise.resolve(), 60), []);
  const services = Services.of(manager);
  const spec = ServiceSpec.parse({
    Name: "web",
    Container: { Command: { Args: ["serve"] } },
    Constraints: ["node.role==manager"],
  });
  const created = await eventsAfter(services.create(spec));
  assert.deepEqual([created[0], created.at(-1)], ["service create web", "task running web.1"]);
  assert.deepEqual(await eventsAfter(services.remove("web")), ["service remove web", "task shutdown web.1"]);
  assert.deepEqual(
    await eventsAfter(
      manager.rotation.advanceKeys(() => true, true),
      60,
    ),
    ["cluster keys-rotating keys", "cluster keys-rotated keys"],
  );
  const { node } = two.node.records.joined;
  assert.deepEqual(await eventsAfter(manager.updateNode(node, { availability: "drain" })), [
    "node update host2",
  ]);
  assert.equal((await eventsAfter(two.powerOff(), 120)).at(-1), "node down host2");
  assert.equal((await eventsAfter(manager.removeNode(node)))[0], "node remove host2");
});

test("emits one event when probes between two nodes fail and another when they recover", async () => {
  const { one, two, historyOf: eventsAfter } = await twoHosts();
  await eventsAfter(Promise.resolve());
  const peer = one.node.records.joined.node;
  const report = (...directions: readonly ("out" | "unknown")[]) =>
    eventsAfter(
      two.node.managers.call(
        reportProbeFailures,
        directions.map((direction) => ({ peer, channel: "tunnel" as const, direction })),
      ),
    );
  assert.deepEqual(await report("out"), ["node probes-lost host1"]);
  assert.equal(one.node.records.all(probeReportTable).size, 1);
  assert.deepEqual(await report("unknown"), []);
  assert.match((await report()).join(), /^node probes-recovered/);
  await report("out");
  await eventsAfter(one.node.manager.removeNode(two.node.records.joined.node), 70);
  assert.deepEqual(probeReportTable.list(one.node.manager.store), []);
});

/** Creates event logs on a manager and a worker, with helpers to add and read events. */
async function twoLogs() {
  const { cluster, one, two } = await twoHosts();
  const { clock } = one.node.manager;
  const [own, other] = [one, two].map(({ node, name }) => ({
    ...{ node, clock, random: cluster.random },
    events: new EventLog(clock, name),
  }));
  assert.ok(own && other);
  serveEvents(other);
  const emit = async ({ events }: typeof own, names: string, Type: Event["Type"] = "container") => {
    for (const Name of names.split(","))
      events.add({ Type, Action: "start", Actor: { Id: "", Name, Attributes: { node: "forged" } } });
    await cluster.time.run(1000);
  };
  const stop = new AbortController();
  const read = (query: Partial<EventQuery>) =>
    collectAll(clusterEvents(own, { since: "1m", filters: {}, signal: stop.signal, ...query }));
  return { cluster, one, two, own, other, happen: emit, read, stop };
}

const namesOf = (events: readonly Event[]) =>
  events.map(({ Actor }) => `${Actor.Name} on ${Actor.Attributes.node}`);

test("a manager merges the events from all nodes in chronological order", async () => {
  const { cluster, own, other, happen: emit, read, stop } = await twoLogs();
  await emit(other, "first");
  await emit(own, "second");
  await emit(other, "no event of a host", "service");
  const readers = Promise.all([read({}), read({ filters: { node: ["host2"] } })]);
  await cluster.time.run(1000);
  await emit(other, "third");
  stop.abort();
  assert.deepEqual((await cluster.during(readers)).map(namesOf), [
    ["first on host2", "second on host1", "third on host2"],
    ["first on host2", "third on host2"],
  ]);
});

test("resuming from an event ID misses no events from the same millisecond", async () => {
  const { cluster, own, other, happen: emit, read } = await twoLogs();
  await Promise.all([emit(own, "a"), emit(other, "b,c")]);
  const events = await cluster.during(read({ until: "0s" }));
  assert.equal(events.length, 3);
  for (const { Id } of events)
    assert.ok(namesOf(await cluster.during(read({ since: Id, until: "0s" }))).includes("c on host2"), Id);
});

test("the manager filters events itself when a node returns unfiltered events", async () => {
  const { cluster, other, happen: emit, read } = await twoLogs();
  const follow = other.events.follow.bind(other.events);
  other.events.follow = (query, reading) => follow({ ...query, filters: {} }, reading);
  await emit(other, "a");
  assert.deepEqual(await cluster.during(read({ until: "0s", filters: { node: ["host1"] } })), []);
});

test("neither repeats nor loses events when a node reconnects", async () => {
  const { cluster, one, two, other, happen: emit, read, stop } = await twoLogs();
  const reading = read({});
  await emit(other, "before");
  cluster.cut(one, two);
  await emit(other, "after");
  cluster.heal();
  await cluster.time.run(5000);
  stop.abort();
  assert.deepEqual(namesOf(await cluster.during(reading)), ["before on host2", "after on host2"]);
});

test("reports each outage of a node once, even if it began before the stream", async () => {
  const { cluster, one, two, other, happen: emit, read, stop } = await twoLogs();
  const readers = [read({})];
  await cluster.time.run(1000);
  for (const name of ["first", "second"]) {
    cluster.cut(one, two);
    await cluster.time.run(20_000);
    if (name === "first") readers.push(read({}));
    await emit(other, name);
    cluster.heal();
    await cluster.time.run(20_000);
  }
  stop.abort();
  for (const events of await cluster.during(Promise.all(readers)))
    assert.deepEqual(
      events.map(({ Action, Actor }) => `${Action} ${Actor.Name}`),
      ["events-missing host2", "start first", "events-missing host2", "start second"],
    );
});

test("a slow reader applies backpressure to the nodes and loses no events", async () => {
  const { cluster, own, other, happen: emit, stop } = await twoLogs();
  let sent = 0;
  const follow = other.events.follow.bind(other.events);
  other.events.follow = async function* (query, options) {
    for await (const event of follow(query, options)) {
      sent++;
      yield event;
    }
  };
  const events = clusterEvents(own, { since: "1m", filters: {}, signal: stop.signal })[
    Symbol.asyncIterator
  ]();
  await Promise.all([events.next(), emit(other, "first")]);
  await emit(other, Array(60).fill("x".repeat(400_000)).join());
  await cluster.time.run(30_000);
  assert.ok(sent > 40 && sent < 60, String(sent));
  for (let count = 0; count < 60; count++) assert.equal((await cluster.during(events.next())).done, false);
  stop.abort();
});
