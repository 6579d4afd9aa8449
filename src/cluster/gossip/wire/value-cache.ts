import { unprintable } from "../../../core/index.ts";
import { MalformedMessage } from "./malformed.ts";

/**
 * Cache of decoded texts and byte arrays, because the same names and addresses arrive again and again. The number of
 * slots limits its memory.
 */
const slots = 8192;
const texts: string[] = new Array<string>(slots).fill("");
const values: Uint8Array[] = new Array<Uint8Array>(slots).fill(new Uint8Array(0));
/** Longer texts are not cached. In bytes. */
const maxText = 64;

/** Longest byte array that the cache takes: an IPv6 address. */
export const maxCachedBytes = 16;

/**
 * Returns the UTF-8 text of `length` bytes from `start` on, from the cache if possible. Throws {@link MalformedMessage} if
 * it has control characters or is invalid.
 */
export function cachedText(bytes: Buffer, start: number, length: number): string {
  if (length > maxText) return readText(bytes, start, length);
  const slot = slotOf(bytes, start, length);
  const known = texts[slot] ?? "";
  if (known.length === length && isText(known, bytes, start)) return known;
  const text = readText(bytes, start, length);
  texts[slot] = text;
  return text;
}

function readText(bytes: Buffer, start: number, length: number): string {
  const text = bytes.toString("utf8", start, start + length);
  if (unprintable.test(text)) throw new MalformedMessage("gossip message has text with control characters");
  return text;
}

/**
 * Returns `length` bytes from `start` on, at most {@link maxCachedBytes}. The array is shared and must not be
 * changed.
 */
export function cachedBytes(bytes: Buffer, start: number, length: number): Uint8Array {
  const slot = slotOf(bytes, start, length);
  const known = values[slot];
  if (known?.length === length && isSame(known, bytes, start)) return known;
  const value = new Uint8Array(length);
  for (let i = 0; i < length; i++) value[i] = bytes[start + i] ?? 0;
  values[slot] = value;
  return value;
}

/** Returns the slot of a value, from its FNV-1a hash. */
function slotOf(bytes: Buffer, start: number, length: number): number {
  let hash = 0x811c9dc5;
  for (let i = start; i < start + length; i++) hash = Math.imul(hash ^ (bytes[i] ?? 0), 0x01000193);
  return (hash ^ (hash >>> 15)) & (slots - 1);
}

/** Whether the text equals the bytes. Only ASCII can be compared this way; other text is never equal. */
function isText(text: string, bytes: Buffer, start: number): boolean {
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code !== bytes[start + i] || code > 0x7f) return false;
  }
  return true;
}

function isSame(known: Uint8Array, bytes: Buffer, start: number): boolean {
  for (let i = 0; i < known.length; i++) if (known[i] !== bytes[start + i]) return false;
  return true;
}
