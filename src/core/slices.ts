import { setImmediate } from "node:timers/promises";

/** How many objects of a plan make one slice. An object takes 10 to 100 µs from its plan to the kernel. */
const objectsPerSlice = 1000;

/**
 * Yields `items` in slices, and lets the event loop turn between two slices. A host can have 100,000 objects, and the daemon has to
 * answer DNS queries and send heartbeats while it works on them. The size is a count, not a time, so that runs are repeatable.
 */
export async function* inSlices<T>(items: readonly T[], size = objectsPerSlice): AsyncIterable<readonly T[]> {
  for (let at = 0; at < items.length; at += size) {
    if (at > 0) await setImmediate();
    yield items.slice(at, at + size);
  }
}
