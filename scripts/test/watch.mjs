import { globSync, watch } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

/** An editor or a formatter writes several times for one save. */
const settleMs = 100;

/** Calls `run` now and after each change to the code. A run is never interrupted, because it would leak its lab. */
export async function runOnEveryChange(run) {
  for (;;) {
    const change = Promise.withResolvers();
    using watchers = new DisposableStack();
    // Watch directories, because editors replace a file when they save it.
    for (const entry of globSync("{src,test,examples,bench}/**", { withFileTypes: true }))
      if (entry.isDirectory())
        watchers.adopt(watch(`${entry.parentPath}/${entry.name}`, change.resolve), (one) => one.close());
    await run();
    console.log("\nWaiting for changes. Press Ctrl-C to stop.");
    await change.promise;
    await delay(settleMs);
  }
}
