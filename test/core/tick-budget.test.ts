import assert from "node:assert/strict";
import { test } from "node:test";
import { currentTick, TickBudget } from "../../src/core/tick-budget.ts";

test("defers work over the per-iteration limit to later event-loop iterations, in order", async () => {
  const budget = new TickBudget(3);
  const log: string[] = [];
  const start = currentTick();
  assert.equal(budget.remaining, 3);
  budget.use(3);
  await new Promise<void>((resolve) => {
    const work = (name: string, times: number) => {
      for (let left = times; left > 0; left--) {
        if (budget.remaining <= 0) {
          budget.wait(() => work(name, left));
          return;
        }
        budget.use(1);
        log.push(`${name}${currentTick() - start}`);
      }
      if (name === "b") resolve();
    };
    work("a", 4);
    work("b", 4);
  });
  assert.deepEqual(log, ["a1", "a1", "a1", "b2", "b2", "b2", "a3", "b3"]);
});

test("repeatedly deferring work does not accumulate setImmediate callbacks", async (t) => {
  const budget = new TickBudget(1);
  const scheduled = t.mock.method(globalThis, "setImmediate");
  await new Promise<void>((resolve) => {
    let left = 50;
    const step = () => {
      budget.use(budget.remaining);
      if (left-- > 0) budget.wait(step);
      else resolve();
    };
    step();
  });
  assert.ok(scheduled.mock.callCount() <= 2 * 52, `${scheduled.mock.callCount()} calls`);
});

test("spreads queued work across iterations and propagates its errors", async () => {
  const budget = new TickBudget(2);
  const start = currentTick();
  const run = (units: number) =>
    budget.run((spend) => {
      spend(units);
      return currentTick() - start;
    });
  const ticks = Promise.all([1, 1, 2, 1].map(run));
  await assert.rejects(
    budget.run(() => assert.fail("broken")),
    /broken/,
  );
  assert.deepEqual(await ticks, [0, 0, 1, 2]);
});
