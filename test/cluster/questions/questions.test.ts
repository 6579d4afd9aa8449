import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type NodeAnswer, question } from "../../../src/cluster/index.ts";
import { postAnswer } from "../../../src/cluster/questions/outbox.ts";
import { broadcastTable, questionTable } from "../../../src/cluster/questions/question.ts";
import { systemClock } from "../../../src/core/index.ts";
import { ServiceScene } from "../node/service-scene.ts";

const count = question({ name: "count", body: z.int(), item: z.int() });
const toAll = { nodes: "all", silenceMs: 5000 } as const;
const upTo = (end: number) => Array.from({ length: end }, (_, at) => at);
const summary = (answers: readonly NodeAnswer<number>[]) =>
  answers.map(({ hostname, items, failure }) => `${hostname}: ${failure ?? items.length}`);

async function counting(managers = 1): Promise<ServiceScene> {
  const scene = await ServiceScene.create(3, managers);
  for (const { node } of scene.cluster.hosts) node.questions.answer(count, upTo);
  return scene;
}

const ask = (scene: ServiceScene, host: number, body = 2) =>
  scene.cluster.during(scene.host(host).node.questions.collect(count, body, toAll));

for (const managers of [1, 3])
  test(`one of ${managers} managers gets the whole answers in order, and leaves no question behind`, async () => {
    const scene = await counting(managers);
    const answers = await ask(scene, managers, 2500);
    assert.deepEqual(
      answers.map(({ items }) => items),
      [upTo(2500), upTo(2500), upTo(2500)],
    );
    await scene.pass(1);
    assert.deepEqual(
      [broadcastTable.list(scene.manager.store), questionTable.list(scene.manager.store)],
      [[], []],
    );
  });

test("a worker can ask only itself", async () => {
  const refused = "only a manager can ask it";
  assert.deepEqual(summary(await ask(await counting(), 2)), [
    `host1: ${refused}`,
    "host2: 2",
    `host3: ${refused}`,
  ]);
});

test("a node that is silent costs the time limit, and one that is down costs nothing", async () => {
  const scene = await counting();
  await scene.host(3).powerOff();
  assert.equal(summary(await ask(scene, 1))[2], "host3: it has not answered within 5 s");
  await scene.pass(120);
  const before = scene.cluster.time.monotonic();
  assert.match(summary(await ask(scene, 1))[2] ?? "", /^host3: it is down: /);
  assert.ok(scene.cluster.time.monotonic() - before < 1000);
});

for (const [name, answerer, failure] of [
  ["throws", () => assert.fail("no disk"), "no disk"],
  ["breaks the schema", () => [0.5], "its answer cannot be read: it may have another version of weft"],
  ["sends too much", () => upTo(6000), "its answer has more than 5000 items"],
] as const)
  test(`a node that ${name} spoils only its own answer`, async () => {
    const scene = await counting();
    scene.host(2).node.questions.answer(count, answerer);
    assert.deepEqual(summary(await ask(scene, 1)), ["host1: 2", `host2: ${failure}`, "host3: 2"]);
  });

test("a node that answers drop by drop gets no more time, and stops when nobody reads", async () => {
  const scene = await counting();
  let ended: AbortSignal | undefined;
  scene.host(2).node.questions.answer(count, async (_body, signal, send) => {
    for (ended = signal; ; await scene.manager.clock.sleep(1000, signal)) await send(1);
  });
  assert.equal(summary(await ask(scene, 1))[1], "host2: it has not answered within 5 s");
  await scene.pass(2);
  assert.equal(ended?.aborted, true);
});

test("nobody waits for a node that goes down during the question", async () => {
  const scene = await counting();
  await scene.host(3).powerOff();
  const answers = scene.host(1).node.questions.collect(count, 1, { ...toAll, silenceMs: 600_000 });
  assert.match(summary(await scene.cluster.during(answers))[2] ?? "", /^host3: it is (down|disconnected): /);
});

test("a stream goes on after a cut, and has each item once", async () => {
  const scene = await counting();
  const { clock } = scene.manager;
  scene.host(2).node.questions.answer(count, async (end, signal, send) => {
    for (const item of upTo(end)) await clock.sleep(500, signal).then(() => send(item));
    return [];
  });
  const seen: (number | string)[] = [];
  const read = async () => {
    const asking = { nodes: [scene.host(2).node.questions.own], silenceMs: Number.POSITIVE_INFINITY };
    for await (const { items, failure } of scene.host(1).node.questions.ask(count, 200, asking))
      seen.push(...items, ...(failure === undefined ? [] : [failure]));
  };
  const reading = read();
  await scene.pass(5);
  // The manager takes this batch, but its receipt gets lost.
  const unsubscribe = scene.cluster.exchanges.subscribe(({ operation }) => {
    if (operation === "POST /v1/answers") scene.cluster.cut(scene.host(1), scene.host(2));
  });
  await scene.pass(60);
  unsubscribe();
  scene.cluster.heal();
  await scene.cluster.during(reading);
  assert.deepEqual(seen, upTo(200));
});

test("a few large items are too much too", async () => {
  const scene = await counting();
  const texts = question({ name: "texts", body: z.null(), item: z.string() });
  for (const { node, name } of scene.cluster.hosts)
    node.questions.answer(texts, () => upTo(name === "host2" ? 21 : 1).map(() => "x".repeat(400_000)));
  const answers = await scene.cluster.during(scene.host(1).node.questions.collect(texts, null, toAll));
  assert.deepEqual(
    answers.map(({ failure }) => failure),
    [undefined, "its answer has more than 8000000 bytes", undefined],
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
  const scene = await counting();
  const { own } = scene.host(3).node.questions;
  await scene.cluster.during(scene.manager.updateNode(own, { hostname: "host1" }));
  await scene.pass(1);
  assert.deepEqual(summary(await ask(scene, 1)), ["host1: 2", `host1.${own.slice(0, 12)}: 2`, "host2: 2"]);
});

test("an endless question to the others waits for the first node that joins", async () => {
  const scene = await ServiceScene.create(1);
  const asking = { nodes: "others", silenceMs: Number.POSITIVE_INFINITY } as const;
  const firstItems = async () => {
    for await (const { items } of scene.host(1).node.questions.ask(count, 2, asking)) return items;
    return [];
  };
  const answer = firstItems();
  await scene.pass(1);
  (await scene.cluster.add()).node.questions.answer(count, upTo);
  assert.deepEqual(await scene.cluster.during(answer), [0, 1]);
});
