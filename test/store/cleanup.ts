import type { TestContext } from "node:test";

type Step = () => unknown;

const stepsOf = new WeakMap<TestContext, Step[]>();

/**
 * Runs `step` after the test, pass or fail. Cleanups run in reverse order of registration, so a directory is
 * removed only after its writers have stopped.
 */
export function atEnd(t: TestContext, step: Step): void {
  const known = stepsOf.get(t);
  if (known !== undefined) {
    known.push(step);
    return;
  }
  const steps = [step];
  stepsOf.set(t, steps);
  t.after(async () => {
    for (const each of steps.reverse()) await each();
  });
}
