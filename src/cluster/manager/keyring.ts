import { z } from "zod";
import { recordOf } from "../../store/index.ts";

/**
 * A secret of the cluster that is replaced from time to time, without any moment at which two nodes do not understand each
 * other: first all nodes learn to receive with the new key, then all send with it, then the old key goes.
 */
export interface Keyring<Key> {
  /** The primary key comes first: the nodes send or sign with it. They accept all keys. */
  readonly keys: readonly [Key, ...Key[]];
  /** How often the keyring has changed. Each node tells the managers the last revision that it follows. */
  readonly revision: number;
  /** Time of the last change, in ms since 1970. */
  readonly changed: number;
}

/** Returns the schema of a keyring with such keys. */
export function keyringOf<Key>(key: z.ZodType<Key>): z.ZodType<Keyring<Key>> {
  return recordOf({ keys: z.tuple([key], key), revision: z.number(), changed: z.number() });
}

/** The number of changes by which a new key replaces the old one. */
const steps = 3;

/** Returns a keyring with its first key. */
export function newKeyring<Key>(key: Key, now: number): Keyring<Key> {
  return { keys: [key], revision: 0, changed: now };
}

/** Returns a keyring with one key, and with a revision that no earlier keyring of the cluster had. */
export function restarted<Key>(key: Key, now: number): Keyring<Key> {
  return { ...newKeyring(key, now), revision: Math.floor(now) * steps };
}

/** Whether no replacement is under way. */
export function isSettled({ revision }: Keyring<unknown>): boolean {
  return revision % steps === 0;
}

/** Whether the keyring's next change drops the old key. */
export function dropsNext({ revision }: Keyring<unknown>): boolean {
  return revision % steps === steps - 1;
}

/** Returns the keyring after its next change. Only the first of the three changes uses `added`. */
export function rotated<Key>({ keys, revision }: Keyring<Key>, added: Key, now: number): Keyring<Key> {
  const [first, second] = keys;
  const next = { revision: revision + 1, changed: now };
  if (second === undefined) return { ...next, keys: [first, added] };
  return { ...next, keys: revision % steps === 1 ? [second, first] : [first] };
}
