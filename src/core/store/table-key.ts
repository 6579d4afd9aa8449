// Maps a table's keys, which can be any string, to store keys. Printable ASCII is stored as it is. Any other UTF-16
// code unit becomes DEL and four hexadecimal digits, which is reversible and preserves prefixes. A key that is then
// too long keeps its beginning, followed by a digest of the whole.

import { hash } from "node:crypto";
import { WeftError } from "../index.ts";

/** How much of a long key is kept, in stored characters. */
const maxPrefixLength = 500;
/** Leaves room for "#" and a SHA-256 digest, so that a shortened key is never shortened again. */
const maxLength = maxPrefixLength + 65;

const unprintable = /[^ -~]/g;
const unprintableOrSlash = /[^ -.0-~]/g;
const escapeSequence = /\x7f([\da-f]{4})/g;
const partialEscape = /\x7f[\da-f]{0,3}$/;

export function encodeKey(key: string): string {
  return shorten(key.replace(unprintable, escapeUnit));
}

/** Like {@link encodeKey}, but the result has no slash. */
export function encodeSegment(text: string): string {
  return shorten(text.replace(unprintableOrSlash, escapeUnit));
}

/** Throws INTERNAL if the prefix is too long to tell which shortened keys begin with it. */
export function encodePrefix(prefix: string): string {
  const escaped = prefix.replace(unprintable, escapeUnit);
  if (escaped.length > maxPrefixLength)
    throw new WeftError("INTERNAL", `key prefix ${JSON.stringify(prefix)} is too long to list`);
  return escaped;
}

/** Reverses {@link encodeKey}. For a shortened key, returns an alias that encodes to the same stored key. */
export function decodeKey(stored: string): string {
  return stored.replace(escapeSequence, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}

function escapeUnit(unit: string): string {
  return `\x7f${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

function shorten(escaped: string): string {
  if (escaped.length <= maxLength) return escaped;
  return `${escaped.slice(0, maxPrefixLength).replace(partialEscape, "")}#${hash("sha256", escaped)}`;
}
