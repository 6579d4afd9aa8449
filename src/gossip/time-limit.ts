import type { Timers } from "./environment.ts";
import { MalformedMessage } from "./wire/index.ts";

/** The longest time for the items of one list in a message, in ms. */
const limitMs = 400;

/**
 * Returns a function to call before each item of a message's list. The function throws GOSSIP_MALFORMED when the items have taken too
 * long. Limits on sizes cannot bound the time, because one short item can change thousands of entries. If the process has only stood
 * still, a later exchange brings the rest.
 */
export function timeLimit(timers: Pick<Timers, "monotonic">): () => void {
  const end = timers.monotonic() + limitMs;
  return () => {
    if (timers.monotonic() > end) throw new MalformedMessage(`a message that takes more than ${limitMs} ms`);
  };
}
