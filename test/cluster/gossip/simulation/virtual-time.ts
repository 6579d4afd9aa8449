import { VirtualTimers } from "./virtual-timers.ts";

/** Virtual time for code that uses promises: their callbacks run after each timer. */
export class VirtualTime extends VirtualTimers {
  /** Advances the time by `ms`. */
  async run(ms: number): Promise<void> {
    const until = this.monotonic() + ms;
    await promiseCallbacks();
    while (this.runNext(until)) await promiseCallbacks();
  }
}

/** Resolves after the callbacks of all settled promises have run. */
function promiseCallbacks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
