// A state is the set of key-value entries that one node publishes in one scope. The node signs only the head,
// which includes a hash of all entries. Deltas therefore need neither signatures nor tombstones: a receiver
// applies the changes and keeps the result only if it matches the signed hash.

import { createHash } from "node:crypto";
import { type Head, maxEntries, type Stamp, type Update } from "./messages.ts";
import { isSignedBy, type Signer } from "./signing-key.ts";

/** How many key changes a state remembers. A peer that is further behind receives all entries. */
const maxHistoryKeys = 256;

/** An unchanged entry is the same object in successive states, so it can serve as a cache key. */
export interface Entry {
  readonly value: string;
  /** Covers the key and the value. */
  readonly hash: string;
}

export type Entries = ReadonlyMap<string, Entry>;

export interface SignedState {
  readonly head: Head;
  readonly entries: Entries;
  /** The hashes of previous states, newest first, each with the keys that its successor changed. */
  readonly history: readonly { readonly hash: string; readonly keys: readonly string[] }[];
}

export function entryOf(key: string, value: string): Entry {
  return { value, hash: sha256(JSON.stringify([key, value])) };
}

/** Hashes a set of single-line strings, regardless of their order. */
export function hashOfSet(items: readonly string[]): string {
  return sha256(items.toSorted().join("\n"));
}

/** Orders a node's states. The hash breaks ties, so peers agree even if the node has reused a version. */
export function isNewer(stamp: Stamp, than: Stamp | undefined): boolean {
  if (than === undefined) return true;
  return stamp.version === than.version ? stamp.hash > than.hash : stamp.version > than.version;
}

/** Signs a snapshot of `entries` as the successor of `previous`. */
export function signState(
  sign: Signer,
  fields: Pick<Head, "node" | "scope" | "version">,
  entries: Entries,
  previous?: SignedState,
): SignedState {
  const head = { ...fields, hash: contentHash(entries) };
  return successorOf(previous, { ...head, signature: sign(signedText(head)) }, new Map(entries));
}

export function isAuthentic(head: Head, verifyingKey: string): boolean {
  return isSignedBy(verifyingKey, signedText(head), head.signature);
}

/** Returns the update for a peer that has `known`: a delta if possible, and otherwise all entries. */
export function updateSince(state: SignedState, known: Stamp | undefined): Update {
  const changed = known && keysChangedSince(state, known.hash);
  const keys = [...(changed ?? state.entries.keys())];
  return {
    head: state.head,
    isFull: changed === undefined,
    changes: keys.map((key) => [key, state.entries.get(key)?.value ?? null]),
  };
}

/** Returns the updated state, or undefined if it wouldn't match its head. Does not check the signature. */
export function applyUpdate(
  previous: SignedState | undefined,
  { head, isFull, changes }: Update,
): SignedState | undefined {
  const entries = new Map(isFull ? [] : previous?.entries);
  for (const [key, value] of changes) {
    const known = previous?.entries.get(key);
    if (value === null) entries.delete(key);
    else entries.set(key, known?.value === value ? known : entryOf(key, value));
  }
  if (entries.size > maxEntries || contentHash(entries) !== head.hash) return undefined;
  return successorOf(previous, head, entries);
}

function keysChangedSince({ head, history }: SignedState, hash: string): ReadonlySet<string> | undefined {
  if (hash === head.hash) return new Set();
  const index = history.findIndex((step) => step.hash === hash);
  return index < 0 ? undefined : new Set(history.slice(0, index + 1).flatMap(({ keys }) => keys));
}

function successorOf(previous: SignedState | undefined, head: Head, entries: Entries): SignedState {
  if (previous === undefined) return { head, entries, history: [] };
  if (previous.head.hash === head.hash) return { ...previous, head };
  const keys = [...new Set([...previous.entries.keys(), ...entries.keys()])].filter(
    (key) => previous.entries.get(key)?.hash !== entries.get(key)?.hash,
  );
  let remembered = 0;
  const history = [{ hash: previous.head.hash, keys }, ...previous.history].filter((step) => {
    remembered += step.keys.length;
    return remembered <= maxHistoryKeys;
  });
  return { head, entries, history };
}

function contentHash(entries: Entries): string {
  return hashOfSet(Array.from(entries.values(), ({ hash }) => hash));
}

function signedText({ node, scope, version, hash }: Omit<Head, "signature">): string {
  return `weft gossip state ${node} ${scope} ${version} ${hash}`;
}

function sha256(text: string): string {
  return createHash("sha256").update(text).digest("base64url");
}
