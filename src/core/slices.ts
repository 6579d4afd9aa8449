import { setImmediate } from "node:timers/promises";

/** Keeps a slice under 100 ms, since each kernel object takes 10 to 100 µs to plan and apply. */
const objectsPerSlice = 1000;

/**
 * Iterates over `items` in slices, yielding to the event loop in between. A host can have 100,000 objects,
 * and the daemon must keep answering DNS queries and sending heartbeats while processing them. Slices are
 * sized by count instead of time to keep runs deterministic.
 */
export async function* inSlices<T>(items: readonly T[], size = objectsPerSlice): AsyncIterable<readonly T[]> {
  for (let at = 0; at < items.length; at += size) {
    if (at > 0) await setImmediate();
    yield items.slice(at, at + size);
  }
}
