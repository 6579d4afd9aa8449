import { setTimeout as delay } from "node:timers/promises";

/** Deliberately generous: only a failing test waits this long. */
const patienceMs = 60_000;

/** Polls until the condition is true. On timeout, throws an error that includes the result of `found`. */
export async function until(
  what: string,
  isSo: () => boolean | Promise<boolean>,
  found?: () => string,
): Promise<void> {
  const deadline = Date.now() + patienceMs;
  while (!(await isSo())) {
    if (Date.now() > deadline)
      throw new Error(`not so after ${patienceMs} ms: ${what}${found === undefined ? "" : `: ${found()}`}`);
    await delay(10);
  }
}
