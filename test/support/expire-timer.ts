import { createHook } from "node:async_hooks";
import type { TestContext } from "node:test";

/**
 * Makes the next timer of `ms` milliseconds expire immediately. Unlike mock timers, this reaches the timeouts
 * inside Node's child processes and sockets.
 */
export function expireNextTimer(t: TestContext, ms: number): void {
  const hook = createHook({
    init(_id, _type, _trigger, resource) {
      if (!("_idleTimeout" in resource) || resource._idleTimeout !== ms) return;
      resource._idleTimeout = 1;
      hook.disable();
    },
  }).enable();
  t.after(() => void hook.disable());
}
