import { addressFromBytes, bitsOf, familyOf, lengthOf, parsePrefix } from "../../../../core/index.ts";
import type { Verdict } from "./data.ts";
import { type FieldValue, inetProtocols } from "./datatypes.ts";
import { decodeField, encodeField, type FieldType } from "./fields.ts";
import type { SetType } from "./set.ts";

/** An inclusive range of field values. */
export interface FieldRange {
  readonly from: FieldValue;
  readonly to: FieldValue;
}

/**
 * One field of an element's key. Interval sets also allow a prefix ("10.0.0.0/8") or a range. Keys read from
 * the kernel use the simplest form possible: a single value, then a prefix, then a range.
 */
export type KeyPart = FieldValue | FieldRange;

/** The encoded lower and upper bounds of a key part. */
export interface Bounds {
  readonly low: Buffer;
  readonly high: Buffer;
}

const isAddress = (type: FieldType) => type === "ipv4_addr" || type === "ipv6_addr";

/**
 * Returns the bounds of a key part. Throws RangeError for an empty range or out-of-range value, or
 * INVALID_ADDRESS or INVALID_PREFIX for a malformed string.
 */
export function boundsOf(type: FieldType, part: KeyPart): Bounds {
  if (typeof part === "object") {
    const bounds = { low: encodeField(type, part.from), high: encodeField(type, part.to) };
    if (Buffer.compare(bounds.low, bounds.high) > 0)
      throw new RangeError(`the range ${part.from}-${part.to} ends before it begins`);
    return bounds;
  }
  if (typeof part === "string" && isAddress(type) && part.includes("/")) return prefixBounds(type, part);
  const value = encodeField(type, part);
  return { low: value, high: value };
}

function prefixBounds(type: FieldType, text: string): Bounds {
  const prefix = parsePrefix(text);
  const low = encodeField(type, prefix.slice(0, prefix.indexOf("/")));
  const high = Buffer.from(low);
  for (let bit = lengthOf(prefix); bit < high.length * 8; bit++)
    high[bit >> 3] = (high[bit >> 3] ?? 0) | (0x80 >> (bit & 7));
  return { low, high };
}

/** Converts bounds to the simplest equivalent key part: a value, prefix or range. */
export function boundsToKeyPart(type: FieldType, { low, high }: Bounds): KeyPart {
  if (low.equals(high)) return decodeField(type, low);
  if (isAddress(type)) {
    const length = prefixLength(low, high);
    if (length !== undefined) return `${addressFromBytes(low)}/${length}`;
  }
  return { from: decodeField(type, low), to: decodeField(type, high) };
}

/** Returns the prefix length if the bounds form an exact CIDR block, or undefined otherwise. */
function prefixLength(low: Buffer, high: Buffer): number | undefined {
  const lowest = addressFromBytes(low);
  const bits = bitsOf(familyOf(lowest));
  let common = 0;
  while (common < bits && bitAt(low, common) === bitAt(high, common)) common++;
  for (let bit = common; bit < bits; bit++)
    if (bitAt(low, bit) !== 0 || bitAt(high, bit) !== 1) return undefined;
  return common;
}

function bitAt(bytes: Buffer, bit: number): number {
  return ((bytes[bit >> 3] ?? 0) >> (7 - (bit & 7))) & 1;
}

/** Returns a big-endian value plus one, or undefined on overflow. */
export function successor(bytes: Buffer): Buffer | undefined {
  const next = Buffer.from(bytes);
  for (let i = next.length - 1; i >= 0; i--) {
    next[i] = ((next[i] ?? 0) + 1) & 0xff;
    if (next[i] !== 0) return next;
  }
  return undefined;
}

/** Returns a big-endian value minus one. */
export function predecessor(bytes: Buffer): Buffer {
  const previous = Buffer.from(bytes);
  for (let i = previous.length - 1; i >= 0; i--) {
    previous[i] = ((previous[i] ?? 0) + 0xff) & 0xff;
    if (previous[i] !== 0xff) break;
  }
  return previous;
}

/**
 * Normalizes a key to the form it has when read back from the kernel: "10.0.0.1/32" becomes "10.0.0.1",
 * aligned ranges become prefixes, and protocol numbers become names. Throws RangeError, INVALID_ADDRESS or
 * INVALID_PREFIX if the key doesn't match the type.
 */
export function normalKey(type: SetType, key: readonly KeyPart[] | "*"): readonly KeyPart[] | "*" {
  if (key === "*") return key;
  if (key.length !== type.key.length)
    throw new RangeError(`the key has ${key.length} parts, but the set has ${type.key.length} fields`);
  return key.map((part, i) => normalPart(type.key[i], part));
}

/**
 * Normalizes map data to the form it has when read back from the kernel. Throws RangeError or INVALID_ADDRESS
 * if the data doesn't match the type.
 */
export function normalData(
  { data: fields }: SetType,
  data: readonly FieldValue[] | Verdict,
): readonly FieldValue[] | Verdict {
  if ("verdict" in data || fields === undefined || fields === "verdict") return data;
  return data.map((value, i) => normalValue(fields[i], value));
}

function normalPart(field: FieldType | undefined, part: KeyPart): KeyPart {
  if (field !== undefined && (typeof part === "object" || isPrefix(part)))
    return boundsToKeyPart(field, boundsOf(field, part));
  return typeof part === "object" ? part : normalValue(field, part);
}

function isPrefix(part: FieldValue): boolean {
  return typeof part === "string" && part.includes("/");
}

function normalValue(field: FieldType | undefined, value: FieldValue): FieldValue {
  // Fast path: most values are already normalized.
  if (field === undefined || field === "ifname" || field === "inet_service") return value;
  if (field === "inet_proto" && Object.hasOwn(inetProtocols, value)) return value;
  return decodeField(field, encodeField(field, value));
}
