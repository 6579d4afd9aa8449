import type { TestContext } from "node:test";

type Cleanup = () => unknown;

const stepsOf = new WeakMap<TestContext, Cleanup[]>();

/**
 * Runs `step` after the test, pass or fail. Cleanups run in reverse order of registration, so a directory is
 * removed only after its writers have stopped.
 */
export function atEnd(t: TestContext, step: Cleanup): void {
  const existing = stepsOf.get(t);
  if (existing !== undefined) {
    existing.push(step);
    return;
  }
  const steps = [step];
  stepsOf.set(t, steps);
  t.after(async () => {
    for (const each of steps.reverse()) await each();
  });
}
