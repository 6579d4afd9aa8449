import type { Reply } from "./responder.ts";

/** Answering a query costs one unit of work, plus one unit for each full 512 bytes of the answer. */
const bytesPerUnit = 512;
/** A sandbox's budget per event loop iteration (about 0.5 ms), so that its flood can't starve the others. */
export const unitsPerTick = 128;
/** Cost of a forwarded query, which has to enter a network namespace and open sockets. */
const forwardingUnits = 16;

/** Returns the cost of a reply in work units. A short, locally resolved answer costs 1. */
export function costOf(reply: Reply | Promise<Reply>): number {
  if (reply instanceof Promise) return forwardingUnits;
  return 1 + Math.floor((reply?.length ?? 0) / bytesPerUnit);
}
