// On reconnect, a node sends the digests of its cached records and receives only the difference. Any manager
// can therefore resume another's stream, even after a restart or restore.

import { createHash } from "node:crypto";
import { canonicalJson } from "../../core/index.ts";
import type { StoreEntry } from "../../core/store/index.ts";
import { digestLength, type RecordChanges } from "../protocol.ts";

/** Cached because a manager needs the same record's digest for thousands of nodes. */
const digests = new WeakMap<object, { readonly key: string; readonly digest: string }>();

/**
 * Returns a record's SHA-256, truncated to 96 bits, in base64. With fewer bits, a worker could find a
 * collision between two versions of its record.
 */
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

/** Builds a record stream's first message: the diff between `all` and the node's `known` digests. */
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

/** Rebuilds the full snapshot from the manager's diff and the node's cached (`known`) records. */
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
