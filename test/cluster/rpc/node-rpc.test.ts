import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { z } from "zod";
import { createSigningRequest } from "../../../src/cluster/certificates/index.ts";
import { type NodeResponse, nodeMethod } from "../../../src/cluster/index.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const count = nodeMethod({ name: "count", body: z.int(), item: z.int() });
const toAll = { nodes: "all", idleMs: 5000 } as const;
const upTo = (end: number) => Array.from({ length: end }, (_, at) => at);
const summary = (responses: readonly NodeResponse<number>[]) =>
  responses.map(({ hostname, items, failure }) => `${hostname}: ${failure ?? items.length}`);

async function counting(managers = 1): Promise<ServiceFixture> {
  const fixture = await ServiceFixture.create(3, managers);
  for (const { node } of fixture.cluster.hosts) node.nodeRpc.handle(count, upTo);
  return fixture;
}

const call = (fixture: ServiceFixture, host: number, body = 2) =>
  fixture.cluster.during(fixture.host(host).node.nodeRpc.collect(count, body, toAll));

for (const managers of [1, 3])
  test(`collects complete responses without writing to the store (managers: ${managers})`, async () => {
    const fixture = await counting(managers);
    await fixture.pass(10);
    let commits = 0;
    fixture.manager.store.watch("", () => commits++);
    const responses = await call(fixture, managers, 2500);
    assert.deepEqual(
      responses.map(({ items }) => items),
      [upTo(2500), upTo(2500), upTo(2500)],
    );
    assert.equal(commits, 0);
  });

test("a worker can only call itself", async () => {
  const refused = "only managers can query other nodes";
  assert.deepEqual(summary(await call(await counting(), 2)), [
    `host1: ${refused}`,
    "host2: 2",
    `host3: ${refused}`,
  ]);
});

test("times out on an unresponsive node, and fails immediately once it is marked down", async () => {
  const fixture = await counting();
  await fixture.host(3).powerOff();
  assert.equal(summary(await call(fixture, 1))[2], "host3: no response within 5s");
  await fixture.pass(120);
  const before = fixture.cluster.time.monotonic();
  assert.match(summary(await call(fixture, 1))[2] ?? "", /^host3: node is down \(/);
  assert.ok(fixture.cluster.time.monotonic() - before < 1000);
});

for (const [name, handler, failure] of [
  ["throws", () => assert.fail("no disk"), "no disk"],
  ["sends terminal escapes", () => assert.fail("no\x1b[2Jdisk"), "no [2Jdisk"],
  ["breaks the schema", () => [0.5], "invalid response (the node may be running a different weft version)"],
  ["sends too much", () => upTo(6000), "response exceeds 5000 items"],
] as const)
  test(`a node that ${name} does not affect other responses`, async () => {
    const fixture = await counting();
    fixture.host(2).node.nodeRpc.handle(count, handler);
    assert.deepEqual(summary(await call(fixture, 1)), ["host1: 2", `host2: ${failure}`, "host3: 2"]);
  });

test("does not call a node over a connection whose certificate has been replaced", async () => {
  const fixture = await counting();
  const { request } = await createSigningRequest();
  await fixture.cluster.during(fixture.manager.authority.renew(fixture.idOf(2), request));
  assert.equal(summary(await call(fixture, 1))[1], "host2: 2"); // the old key remains valid for a few seconds
  await fixture.pass(10);
  assert.deepEqual(summary(await call(fixture, 1)), ["host1: 2", "host2: no response within 5s", "host3: 2"]);
});

test("a trickling response still times out, which cancels the handler", async () => {
  const fixture = await counting();
  let ended: AbortSignal | undefined;
  fixture.host(2).node.nodeRpc.handle(count, async (_body, signal, send) => {
    for (ended = signal; ; await fixture.manager.clock.sleep(1000, signal)) await send(1);
  });
  assert.equal(summary(await call(fixture, 1))[1], "host2: no response within 5s");
  await fixture.pass(2);
  assert.equal(ended?.aborted, true);
});

test("stops waiting for a node that goes down during the call", async () => {
  const fixture = await counting();
  await fixture.host(3).powerOff();
  const responses = fixture.host(1).node.nodeRpc.collect(count, 1, { ...toAll, idleMs: 600_000 });
  assert.match(
    summary(await fixture.cluster.during(responses))[2] ?? "",
    /^host3: node is (down|disconnected) \(/,
  );
});

test("an endless call resumes after a partition without losing or repeating items", async () => {
  const fixture = await counting();
  const { clock } = fixture.manager;
  const countFrom = nodeMethod({ ...count, resume: (_first, item) => item + 1 });
  fixture.host(2).node.nodeRpc.handle(countFrom, async (first, signal, send) => {
    for (const item of upTo(50).slice(first)) await clock.sleep(500, signal).then(() => send(item));
    return [];
  });
  const seen: (number | string)[] = [];
  const read = async () => {
    const options = { nodes: [fixture.host(2).node.nodeRpc.own], idleMs: Number.POSITIVE_INFINITY };
    for await (const { items, outage, failure = outage } of fixture
      .host(1)
      .node.nodeRpc.stream(countFrom, 0, options))
      seen.push(...items, ...(failure === undefined ? [] : [failure]));
  };
  const reading = read();
  await fixture.pass(5);
  fixture.cluster.cut(fixture.host(1), fixture.host(2));
  await fixture.pass(30);
  fixture.cluster.heal();
  await fixture.cluster.during(reading);
  assert.deepEqual(seen.filter(Number.isInteger), upTo(50));
  assert.match(seen.filter((one) => typeof one === "string").join(), /^node is down \([\w ]+\)$/);
});

test("limits the total size of a response", async () => {
  const fixture = await counting();
  const texts = nodeMethod({ name: "texts", body: z.null(), item: z.string() });
  for (const { node, name } of fixture.cluster.hosts)
    node.nodeRpc.handle(texts, () => upTo(name === "host2" ? 21 : 1).map(() => "x".repeat(400_000)));
  const responses = await fixture.cluster.during(fixture.host(1).node.nodeRpc.collect(texts, null, toAll));
  assert.deepEqual(
    responses.map(({ failure }) => failure),
    [undefined, "response exceeds 8000000 bytes", undefined],
  );
});

test("distinguishes nodes with the same hostname", async () => {
  const fixture = await counting();
  const { own } = fixture.host(3).node.nodeRpc;
  await fixture.cluster.during(fixture.manager.updateNode(own, { hostname: "host1" }));
  await fixture.pass(1);
  assert.deepEqual(summary(await call(fixture, 1)), ["host1: 2", `host1.${own.slice(0, 12)}: 2`, "host2: 2"]);
});

test("an endless call includes nodes that join later", async () => {
  const fixture = await ServiceFixture.create(1);
  const options = { nodes: "others", idleMs: Number.POSITIVE_INFINITY } as const;
  const firstItems = async () => {
    for await (const { items } of fixture.host(1).node.nodeRpc.stream(count, 2, options)) return items;
    return [];
  };
  const response = firstItems();
  await fixture.pass(1);
  (await fixture.cluster.add()).node.nodeRpc.handle(count, upTo);
  assert.deepEqual(await fixture.cluster.during(response), [0]);
});

/** Creates a cluster of three managers and a worker, whose nodes serve `count` and an echo stream. */
async function withWorker(): Promise<ServiceFixture> {
  const fixture = await ServiceFixture.create(4, 3);
  for (const { node } of fixture.cluster.hosts) {
    node.nodeRpc.handle(count, upTo);
    node.nodeRpc.handleStream("echo", async (body) => {
      assert.equal(body, "valid", "invalid body");
      return (stream) => void stream.pipe(stream);
    });
  }
  return fixture;
}

function openEcho(fixture: ServiceFixture, to: number, body = "valid") {
  const { signal } = new AbortController();
  return fixture.cluster.during(
    fixture.host(1).node.nodeRpc.openStream(fixture.idOf(to), "echo", body, signal),
  );
}

for (const [situation, arrange] of [
  ["through another manager", (fixture) => fixture.cluster.cut(fixture.host(1), fixture.host(4))],
  ["without quorum", (fixture) => Promise.all([fixture.host(2).kill(), fixture.host(3).kill()])],
] satisfies [string, (fixture: ServiceFixture) => unknown][])
  test(`calls and streams reach a node ${situation}`, async () => {
    const fixture = await withWorker();
    await arrange(fixture);
    await fixture.pass(15);
    assert.equal(summary(await call(fixture, 1, 3000))[3], "host4: 3000");
    const stream = (await openEcho(fixture, 4)).end("hello");
    assert.equal(String(await fixture.cluster.during(once(stream, "data"))), "hello");
    await assert.rejects(openEcho(fixture, 4, "other"), {
      message: /^cannot reach node host4: .*invalid body/,
    });
  });

test("a stream survives CA rotation, but closes when its node is removed or dies", async () => {
  const fixture = await withWorker();
  const [dying, removed] = [await openEcho(fixture, 3), await openEcho(fixture, 4)];
  await fixture.cluster.during(fixture.manager.rotation.advanceCa(true));
  await fixture.pass(30);
  assert.equal(fixture.manager.rotation.awaitedNodes(), undefined);
  assert.deepEqual([dying.destroyed, removed.destroyed], [false, false]);
  await fixture.cluster.during(fixture.manager.removeNode(fixture.idOf(4)));
  await fixture.pass(1);
  assert.deepEqual([dying.destroyed, removed.destroyed], [false, true]);
  await fixture.host(3).powerOff();
  await fixture.pass(15);
  assert.equal(dying.destroyed, true);
});

test("a follower forwards writes to the leader, and commits them itself if it cannot", async () => {
  const fixture = await withWorker();
  const hops: string[] = [];
  fixture.cluster.exchanges.subscribe(({ operation, caller, manager }) => {
    if (operation === "subscribe") hops.unshift(`${caller.name} > ${manager.name}`);
  });
  const { id } = fixture.manager.networks()[0] ?? assert.fail();
  const follower = fixture.host(4).node.managers.at(fixture.idOf(2));
  await fixture.cluster.during(follower.call(managerRoutes.subscribe, undefined, id));
  await fixture.pass(1);
  assert.deepEqual(hops.splice(0), ["host4 > host2", "host2 > host1"]);
  assert.deepEqual(
    [2, 4].map((host) => fixture.host(host).node.records.isSubscribed(id)),
    [false, true],
  );
  fixture.cluster.block(fixture.host(2));
  await fixture.cluster.during(follower.call(managerRoutes.subscribe, undefined, id));
  assert.deepEqual(hops, ["host4 > host2"]);
});

test("without quorum, calls skip dead nodes and reach a node that has restarted", async () => {
  const fixture = await withWorker();
  await fixture.host(4).stop();
  await Promise.all([fixture.host(2).powerOff(), fixture.host(3).powerOff()]);
  await fixture.cluster.during(fixture.host(4).start());
  fixture.host(4).node.nodeRpc.handle(count, upTo);
  await fixture.pass(20);
  assert.deepEqual(summary(await call(fixture, 1)).slice(2), [
    "host3: node is disconnected (no recent heartbeat)",
    "host4: 2",
  ]);
});

test("a stream stays open while its node is too slow to send heartbeats", async () => {
  const fixture = await withWorker();
  const stream = await openEcho(fixture, 4);
  fixture.host(4).throttle(1_000_000);
  await fixture.pass(20);
  assert.match(fixture.statusOf(4), /^disconnected/);
  assert.equal(stream.destroyed, false);
});

test("a follower stops waiting for a hung leader once it is replaced", async () => {
  const fixture = await withWorker();
  const { id } = fixture.manager.networks()[0] ?? assert.fail();
  fixture.host(1).throttle(1_000_000);
  const follower = fixture.host(4).node.managers.at(fixture.idOf(2));
  await assert.doesNotReject(fixture.cluster.during(follower.call(managerRoutes.subscribe, undefined, id)));
});

test("a long response arrives in batches", async () => {
  const fixture = await counting();
  const options = { nodes: [fixture.host(2).node.nodeRpc.own], idleMs: 5000 };
  const parts = await fixture.cluster.during(
    Array.fromAsync(fixture.host(1).node.nodeRpc.stream(count, 3000, options)),
  );
  assert.deepEqual(
    parts.flatMap(({ items }) => items),
    upTo(3000),
  );
  assert.ok(parts.length < 30, `${parts.length} parts`);
});
