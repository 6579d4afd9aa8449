import type { Timers } from "./environment.ts";
import { MalformedMessage } from "./wire/index.ts";

/** Maximum time to spend processing one list in a message. */
const limitMs = 400;

/**
 * Returns a deadline check to call before processing each list item in a message. The check throws
 * GOSSIP_MALFORMED once time runs out. Size limits alone can't bound processing time, because one small item
 * can change thousands of entries. If the process was merely paused, a later sync delivers the skipped items.
 */
export function timeLimit(timers: Pick<Timers, "monotonic">): () => void {
  const end = timers.monotonic() + limitMs;
  return () => {
    if (timers.monotonic() > end)
      throw new MalformedMessage(`message took more than ${limitMs} ms to process`);
  };
}
