import { setTimeout as delay } from "node:timers/promises";

/** Deliberately generous: only a failing test waits this long. */
const timeoutMs = 60_000;

/** Polls until `condition` is true. The timeout error includes the output of `details`. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  details?: () => string,
): Promise<void> {
  const deadline = Date.now() + timeoutMs;
  while (!(await condition())) {
    if (Date.now() > deadline)
      throw new Error(
        `not so after ${timeoutMs} ms: ${what}${details === undefined ? "" : `: ${details()}`}`,
      );
    await delay(10);
  }
}
