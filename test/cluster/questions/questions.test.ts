import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type NodeAnswer, question } from "../../../src/cluster/index.ts";
import { broadcastTable, questionTable } from "../../../src/cluster/questions/question.ts";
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
