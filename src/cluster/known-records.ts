// After a cut, a node names its records by their digests, and gets only the others. So any manager can go on where another has ended,
// also after a restart or a restore.

import { createHash } from "node:crypto";
import { canonicalJson } from "../core/index.ts";
import type { StoreEntry } from "../store/index.ts";
import { digestLength, type RecordChanges } from "./protocol.ts";

/** A manager needs the digest of the same record for thousands of nodes. */
const digests = new WeakMap<object, { readonly key: string; readonly digest: string }>();

/** Returns 96 bits of SHA-256 of a record, in base64. With fewer, a worker could find two versions of its record with the same digest. */
export function digestOf({ key, value }: StoreEntry): string {
  const isObject = typeof value === "object" && value !== null;
  const known = isObject ? digests.get(value) : undefined;
  if (known?.key === key) return known.digest;
  const digest = createHash("sha256")
    .update(canonicalJson([key, value]))
    .digest("base64")
    .slice(0, digestLength);
  if (isObject) digests.set(value, { key, digest });
  return digest;
}

/** Returns the first message of a stream, for a node that should have the records `all`. `known` is as in RecordsRequest. */
export function firstMessage(all: readonly StoreEntry[], known: string): RecordChanges {
  const unconfirmed = new Map<string, number>();
  for (let at = 0; at < known.length / digestLength; at++)
    unconfirmed.set(known.slice(at * digestLength, (at + 1) * digestLength), at);
  const missing = all.filter((entry) => unconfirmed.size === 0 || !unconfirmed.delete(digestOf(entry)));
  return {
    Complete: true,
    Records: byKey(missing),
    ...(unconfirmed.size > 0 && { Gone: [...unconfirmed.values()] }),
  };
}

/** Returns a stream's message with the records that the manager has left out, because the node has named them as `known`. */
export function withKnown(message: RecordChanges, known: readonly StoreEntry[]): RecordChanges {
  if (!message.Complete) return message;
  const gone = new Set(message.Gone);
  return {
    Complete: true,
    Records: { ...byKey(known.filter((_, at) => !gone.has(at))), ...message.Records },
  };
}

function byKey(entries: readonly StoreEntry[]): RecordChanges["Records"] {
  return Object.fromEntries(entries.map(({ key, value }) => [key, value]));
}
