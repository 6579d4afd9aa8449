import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { MemoryExecutor } from "../../cluster/simulation/memory-executor.ts";
import { moveFixture } from "./move-fixture.ts";

async function setUp(t: TestContext, options?: Parameters<typeof moveFixture>[1]) {
  const world = await moveFixture(t, options);
  const { fixture, hooks, during, api } = world;
  const stalled = new Set<string>();
  return {
    ...world,
    /** The steps that are waiting to be aborted. */
    stalled,
    stall: (step: "archive" | "extracted") =>
      hooks.set(step, async (signal) => {
        stalled.add(step);
        await once(signal ?? assert.fail(), "abort");
        stalled.delete(step);
      }),
    async cancel(manager = 1) {
      const { State } = await during(api(manager).cancelVolumeMove("data"));
      await fixture.pass(2);
      assert.deepEqual([State, api(manager).volumeMoves()], ["canceled", []]);
    },
  };
}

for (const step of ["archive", "extracted"] as const)
  test(`stops a copy that is stuck at step "${step}", and restarts the tasks on the source`, async (t) => {
    const { fixture, stall, stalled, start, finish, cancel, during, namesOn, move } = await setUp(t);
    stall(step);
    const following = finish(await start());
    await fixture.pass(10);
    assert.deepEqual([fixture.counts(), [...stalled]], [[0, 0, 0], [step]]);
    await cancel();
    assert.deepEqual([fixture.counts(), [...stalled], namesOn(3)], [[0, 1, 0], [], []]);
    assert.equal((await during(following)).State, "canceled");
    assert.deepEqual([(await move()).State, fixture.counts()], ["done", [0, 0, 1]]);
  });

test("stops no task if the move is canceled during the pull", async (t) => {
  const { fixture, start, cancel, api } = await setUp(t);
  const tasks = fixture.tasks();
  t.mock.method(MemoryExecutor.prototype, "pull", () => fixture.manager.clock.sleep(10_000));
  await start();
  await fixture.pass(1);
  assert.deepEqual(
    api()
      .volumeMoves()
      .map(({ Copy }) => Copy),
    [undefined],
  );
  await cancel();
  await fixture.pass(15);
  assert.deepEqual(fixture.tasks(), tasks);
});

test("copies nothing if the move is canceled while a task is stopping", async (t) => {
  const { fixture, start, cancel, api, namesOn } = await setUp(t);
  await start();
  const message = () => api().volumeMoves()[0]?.Message ?? assert.fail("the move has ended");
  while (!message().startsWith("stopping")) await fixture.pass(0.001);
  await cancel();
  await fixture.pass(10);
  assert.deepEqual([fixture.counts(), namesOn(3)], [[0, 1, 0], []]);
});

test("ends the retries for a dead target, whose copy is never used", async (t) => {
  const { fixture, hooks, start, cancel, api, restart, release } = await setUp(t);
  hooks.set("published", () => fixture.host(3).kill());
  await start();
  await fixture.pass(30);
  assert.match(api().volumeMoves()[0]?.Message ?? "", /^retrying/);
  await cancel();
  assert.equal(fixture.counts()[1], 1);
  await restart(3);
  await assert.rejects(release(), /earlier copy on host3/);
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

for (const manager of [2, 3])
  test(`cancels through host${manager} after a leader change`, async (t) => {
    const { fixture, stall, stalled, start, cancel } = await setUp(t, { managers: 3 });
    stall("archive");
    await start();
    await fixture.pass(10);
    await fixture.host(1).kill();
    stall("extracted");
    await fixture.pass(30);
    assert.deepEqual([...stalled], ["extracted"]);
    await cancel(manager);
    assert.deepEqual([fixture.counts(), [...stalled]], [[0, 1, 0], []]);
  });

test("refuses to cancel another volume's move or a finished one", async (t) => {
  const { fixture, hooks, start, move, during, api } = await setUp(t);
  const assertRefused = (name?: string) =>
    assert.rejects(during(api().cancelVolumeMove(name)), { code: "VOLUME_NOT_MOVING" });
  await assertRefused();
  hooks.set("archive", () => fixture.manager.clock.sleep(5000));
  await start();
  await assertRefused("other");
  assert.equal((await move()).From, "host2");
  await assertRefused("data");
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("reports how much has been copied, and which services are waiting", async (t) => {
  const { fixture, stall, sizes, start, cancel, api } = await setUp(t);
  sizes.bytes = 1000;
  stall("archive");
  await start();
  await fixture.pass(10);
  const [{ Message, Services, Copy } = assert.fail()] = api().volumeMoves();
  assert.deepEqual([Message, Services, Copy], ["copying data", ["db"], { Bytes: 4, TotalBytes: 1000 }]);
  await cancel();
});
