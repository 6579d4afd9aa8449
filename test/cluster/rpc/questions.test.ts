import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type NodeResponse, nodeMethod } from "../../../src/cluster/index.ts";
import { postAnswer } from "../../../src/cluster/rpc/outbox.ts";
import { broadcastTable, questionTable } from "../../../src/cluster/rpc/question.ts";
import { systemClock } from "../../../src/core/index.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const count = nodeMethod({ name: "count", body: z.int(), item: z.int() });
const toAll = { nodes: "all", idleMs: 5000 } as const;
const upTo = (end: number) => Array.from({ length: end }, (_, at) => at);
const summary = (answers: readonly NodeResponse<number>[]) =>
  answers.map(({ hostname, items, failure }) => `${hostname}: ${failure ?? items.length}`);

async function counting(managers = 1): Promise<ServiceFixture> {
  const fixture = await ServiceFixture.create(3, managers);
  for (const { node } of fixture.cluster.hosts) node.nodeRpc.handle(count, upTo);
  return fixture;
}

const ask = (fixture: ServiceFixture, host: number, body = 2) =>
  fixture.cluster.during(fixture.host(host).node.nodeRpc.collect(count, body, toAll));

for (const managers of [1, 3])
  test(`one of ${managers} managers gets the whole answers in order, and leaves no question behind`, async () => {
    const fixture = await counting(managers);
    const answers = await ask(fixture, managers, 2500);
    assert.deepEqual(
      answers.map(({ items }) => items),
      [upTo(2500), upTo(2500), upTo(2500)],
    );
    await fixture.pass(1);
    assert.deepEqual(
      [broadcastTable.list(fixture.manager.store), questionTable.list(fixture.manager.store)],
      [[], []],
    );
  });

test("a worker can ask only itself", async () => {
  const refused = "only managers can query other nodes";
  assert.deepEqual(summary(await ask(await counting(), 2)), [
    `host1: ${refused}`,
    "host2: 2",
    `host3: ${refused}`,
  ]);
});

test("a node that is silent costs the time limit, and one that is down costs nothing", async () => {
  const fixture = await counting();
  await fixture.host(3).powerOff();
  assert.equal(summary(await ask(fixture, 1))[2], "host3: no response within 5s");
  await fixture.pass(120);
  const before = fixture.cluster.time.monotonic();
  assert.match(summary(await ask(fixture, 1))[2] ?? "", /^host3: node is down \(/);
  assert.ok(fixture.cluster.time.monotonic() - before < 1000);
});

for (const [name, answerer, failure] of [
  ["throws", () => assert.fail("no disk"), "no disk"],
  ["breaks the schema", () => [0.5], "invalid response (the node may be running a different weft version)"],
  ["sends too much", () => upTo(6000), "response exceeds 5000 items"],
] as const)
  test(`a node that ${name} spoils only its own answer`, async () => {
    const fixture = await counting();
    fixture.host(2).node.nodeRpc.handle(count, answerer);
    assert.deepEqual(summary(await ask(fixture, 1)), ["host1: 2", `host2: ${failure}`, "host3: 2"]);
  });

test("a node that answers drop by drop gets no more time, and stops when nobody reads", async () => {
  const fixture = await counting();
  let ended: AbortSignal | undefined;
  fixture.host(2).node.nodeRpc.handle(count, async (_body, signal, send) => {
    for (ended = signal; ; await fixture.manager.clock.sleep(1000, signal)) await send(1);
  });
  assert.equal(summary(await ask(fixture, 1))[1], "host2: no response within 5s");
  await fixture.pass(2);
  assert.equal(ended?.aborted, true);
});

test("nobody waits for a node that goes down during the question", async () => {
  const fixture = await counting();
  await fixture.host(3).powerOff();
  const answers = fixture.host(1).node.nodeRpc.collect(count, 1, { ...toAll, idleMs: 600_000 });
  assert.match(
    summary(await fixture.cluster.during(answers))[2] ?? "",
    /^host3: node is (down|disconnected) \(/,
  );
});

test("a stream goes on after a cut, and has each item once", async () => {
  const fixture = await counting();
  const { clock } = fixture.manager;
  fixture.host(2).node.nodeRpc.handle(count, async (end, signal, send) => {
    for (const item of upTo(end)) await clock.sleep(500, signal).then(() => send(item));
    return [];
  });
  const seen: (number | string)[] = [];
  const read = async () => {
    const asking = { nodes: [fixture.host(2).node.nodeRpc.own], idleMs: Number.POSITIVE_INFINITY };
    for await (const { items, failure } of fixture.host(1).node.nodeRpc.stream(count, 200, asking))
      seen.push(...items, ...(failure === undefined ? [] : [failure]));
  };
  const reading = read();
  await fixture.pass(5);
  // The manager takes this batch, but its receipt gets lost.
  const unsubscribe = fixture.cluster.exchanges.subscribe(({ operation }) => {
    if (operation === "POST /v1/answers") fixture.cluster.cut(fixture.host(1), fixture.host(2));
  });
  await fixture.pass(60);
  unsubscribe();
  fixture.cluster.heal();
  await fixture.cluster.during(reading);
  assert.deepEqual(seen, upTo(200));
});

test("a few large items are too much too", async () => {
  const fixture = await counting();
  const texts = nodeMethod({ name: "texts", body: z.null(), item: z.string() });
  for (const { node, name } of fixture.cluster.hosts)
    node.nodeRpc.handle(texts, () => upTo(name === "host2" ? 21 : 1).map(() => "x".repeat(400_000)));
  const answers = await fixture.cluster.during(fixture.host(1).node.nodeRpc.collect(texts, null, toAll));
  assert.deepEqual(
    answers.map(({ failure }) => failure),
    [undefined, "response exceeds 8000000 bytes", undefined],
  );
});

test("the reader hears of a batch that the manager has refused", async () => {
  for (const isStream of [false, true]) {
    const posted: unknown[] = [];
    await postAnswer<number>(
      async (_signal, send) => (isStream ? send(1).then(() => []) : [1]),
      (batch) => ({ Taken: batch.Items.length > 0 ? assert.fail("too large") : posted.push(batch) > 0 }),
      systemClock,
      new AbortController().signal,
    );
    assert.deepEqual(posted, [{ Items: [], Last: true, Failure: "too large" }]);
  }
});

test("a node that has taken another's name is told from it", async () => {
  const fixture = await counting();
  const { own } = fixture.host(3).node.nodeRpc;
  await fixture.cluster.during(fixture.manager.updateNode(own, { hostname: "host1" }));
  await fixture.pass(1);
  assert.deepEqual(summary(await ask(fixture, 1)), ["host1: 2", `host1.${own.slice(0, 12)}: 2`, "host2: 2"]);
});

test("an endless question to the others waits for the first node that joins", async () => {
  const fixture = await ServiceFixture.create(1);
  const asking = { nodes: "others", idleMs: Number.POSITIVE_INFINITY } as const;
  const firstItems = async () => {
    for await (const { items } of fixture.host(1).node.nodeRpc.stream(count, 2, asking)) return items;
    return [];
  };
  const answer = firstItems();
  await fixture.pass(1);
  (await fixture.cluster.add()).node.nodeRpc.handle(count, upTo);
  assert.deepEqual(await fixture.cluster.during(answer), [0, 1]);
});
