// A bulk stream leaves behind several buffers for each byte that it carries, but few JavaScript objects. V8 counts
// only the objects when it schedules a scavenge, so the buffers pile up until they force a full collection. Those
// took half of a volume move's CPU time. A scavenge frees the same buffers in about a millisecond.

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** Several windows, since a relay counts each byte twice. Otherwise the buffers in use would be promoted. */
const scavengeBytes = 8 * 1024 * 1024;

let collect: ((options: { readonly type: "minor" }) => void) | undefined;
let total = 0;

/**
 * Counts a stream's bytes, and scavenges every few megabytes. All streams share the count, because two scavenges in a
 * row would promote every buffer in use.
 */
export function countStreamBytes(bytes: number): void {
  total += bytes;
  if (total < scavengeBytes) return;
  total = 0;
  if (collect === undefined) {
    setFlagsFromString("--expose-gc"); // takes effect in new contexts only
    collect = runInNewContext("gc");
  }
  collect?.({ type: "minor" });
}
