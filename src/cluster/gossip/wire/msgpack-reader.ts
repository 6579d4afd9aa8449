import { MalformedMessage, truncated } from "./malformed.ts";
import { cachedBytes, cachedText, maxCachedBytes } from "./value-cache.ts";

/** The keys of a map, each with its bytes on the wire. */
export type Fields<Name extends string> = readonly { readonly name: Name; readonly bytes: Uint8Array }[];

/** Prepares the keys of a map for {@link MsgpackReader.field}. Sorts them by name, as Go sends them. */
export function fields<Name extends string>(...names: readonly Name[]): Fields<Name> {
  return [...names].sort().map((name) => ({ name, bytes: Buffer.from(name) }));
}

/**
 * Limits of unknown data that is skipped: the number of fields in a message, and of values in one field. While a message
 * on a stream is incomplete, each new chunk makes the reader start again, so this has to be quick.
 */
const maxFields = 32;
const maxSkipped = 256;
const none: Uint8Array = new Uint8Array(0);

/**
 * Reads msgpack of the old and of the current specification: text and bytes may be raw, str or bin, and integers signed
 * or unsigned. Never reads past the end of a value, because the last one may be followed by other data. Every method
 * throws {@link MalformedMessage} for invalid data.
 */
export class MsgpackReader {
  readonly bytes: Buffer;
  /** Where the next value begins. */
  at: number;
  /** Where the message ends. */
  end: number;

  /** Reads `bytes` from `at` to `end`. Both may change later, so that one reader serves all messages of a packet. */
  constructor(bytes: Uint8Array, at = 0, end = bytes.length) {
    // The Buffer shares the memory of `bytes`. It has methods to read numbers and text.
    this.bytes = Buffer.isBuffer(bytes)
      ? bytes
      : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.at = at;
    this.end = end;
  }

  /** The bytes that were not read yet. */
  get rest(): Buffer {
    return this.bytes.subarray(this.at, this.end);
  }

  /**
   * Reads the head of a map and returns its number of pairs, at most `max`. Returns 0 for nil, which Go sends for a nil
   * map.
   */
  map(max = Number.POSITIVE_INFINITY): number {
    const tag = this.#tag();
    if ((tag & 0xf0) === 0x80) return tag & 0x0f;
    if (tag === 0xde) return atMost(max, this.#unsigned(2));
    if (tag === 0xdf) return atMost(max, this.#unsigned(4));
    if (tag === 0xc0) return 0;
    throw unexpected(tag, "a map");
  }

  /** Reads the head of an array and returns its number of values, at most `max`. Returns 0 for nil. */
  array(max = Number.POSITIVE_INFINITY): number {
    const tag = this.#tag();
    if ((tag & 0xf0) === 0x90) return tag & 0x0f;
    if (tag === 0xdc) return atMost(max, this.#unsigned(2));
    if (tag === 0xdd) return atMost(max, this.#unsigned(4));
    if (tag === 0xc0) return 0;
    throw unexpected(tag, "an array");
  }

  /**
   * Reads a key of a map. Returns undefined if it is not one of `known`; the caller must then skip the value. `index` is
   * the index of the key in the map. Peers sort the keys, so the known key with that index is compared first.
   */
  field<Name extends string>(known: Fields<Name>, index: number): Name | undefined {
    if (index >= maxFields) throw new MalformedMessage(`gossip message has more than ${maxFields} fields`);
    const length = this.#rawLength(this.#tag());
    const start = this.#advance(length);
    const guess = known[index];
    if (guess !== undefined && this.#matches(guess.bytes, start, length)) return guess.name;
    return known.find(({ bytes }) => this.#matches(bytes, start, length))?.name;
  }

  /**
   * Reads text of at most `max` bytes. Refuses control characters, because the text of other nodes gets into logs and
   * onto terminals. Read data that may have them with {@link raw}.
   */
  text(max: number): string {
    const length = this.#rawLength(this.#tag());
    if (length > max)
      throw new MalformedMessage(`gossip message has text of ${length} bytes: at most ${max} are accepted`);
    return cachedText(this.bytes, this.#advance(length), length);
  }

  /**
   * Reads at most `max` bytes. Returns an empty array for nil, and also accepts a short array of small
   * integers. The result must not be changed: up to {@link maxCachedBytes} bytes come from a shared cache,
   * more are a view of the message.
   */
  raw(max: number): Uint8Array {
    const tag = this.#tag();
    if (tag === 0xc0) return none;
    if ((tag & 0xf0) === 0x90 || tag === 0xdc) {
      this.at--;
      return this.#bytesFromArray(max);
    }
    const length = this.#rawLength(tag);
    if (length > max)
      throw new MalformedMessage(
        `gossip message has ${length} bytes in one value: at most ${max} are accepted`,
      );
    const start = this.#advance(length);
    if (length <= maxCachedBytes) return cachedBytes(this.bytes, start, length);
    return this.bytes.subarray(start, start + length);
  }

  bool(): boolean {
    const tag = this.#tag();
    if (tag === 0xc2 || tag === 0xc0) return false;
    if (tag === 0xc3) return true;
    throw unexpected(tag, "true or false");
  }

  /** Reads an integer from 0 to `max`, in any encoding. */
  uint(max: number): number {
    const value = this.#number(this.#tag());
    if (value >= 0 && value <= max) return value;
    throw new MalformedMessage(`gossip message has the number ${value}: it must be from 0 to ${max}`);
  }

  /** Reads an unsigned 32-bit integer. */
  u32(): number {
    return this.uint(0xffffffff);
  }

  /** Skips one value of any type. Throws if it consists of more than `max` values. */
  skip(max = maxSkipped): void {
    let values = 1;
    for (let i = 0; i < values; i++) {
      const tag = this.#tag();
      if (tag <= 0x7f || tag >= 0xe0) continue;
      const nested = this.#valuesIn(tag);
      if (nested === undefined) this.#advance(fixedSizes[tag] ?? this.#rawLength(tag));
      else values += nested;
      if (values > max) throw new MalformedMessage(`gossip message has more than ${max} values in one field`);
    }
  }

  /** Returns how many values follow the head of a map or an array. Returns undefined if `tag` is neither. */
  #valuesIn(tag: number): number | undefined {
    if ((tag & 0xf0) === 0x80) return 2 * (tag & 0x0f);
    if ((tag & 0xf0) === 0x90) return tag & 0x0f;
    if (tag === 0xde) return 2 * this.#unsigned(2);
    if (tag === 0xdf) return 2 * this.#unsigned(4);
    if (tag === 0xdc) return this.#unsigned(2);
    if (tag === 0xdd) return this.#unsigned(4);
    return undefined;
  }

  #number(tag: number): number {
    if (tag <= 0x7f) return tag;
    if (tag >= 0xe0) return tag - 0x100;
    if (tag >= 0xcc && tag <= 0xce) return this.#unsigned(1 << (tag - 0xcc));
    if (tag >= 0xd0 && tag <= 0xd2) {
      const size = 1 << (tag - 0xd0);
      const start = this.#advance(size);
      return this.bytes.readIntBE(start, size);
    }
    if (tag === 0xcf) return Number(this.bytes.readBigUInt64BE(this.#advance(8)));
    if (tag === 0xd3) return Number(this.bytes.readBigInt64BE(this.#advance(8)));
    throw unexpected(tag, "a whole number");
  }

  #bytesFromArray(max: number): Uint8Array {
    const length = this.array(Math.min(max, maxCachedBytes));
    const bytes = new Uint8Array(length);
    for (let i = 0; i < length; i++) bytes[i] = this.uint(0xff);
    return bytes;
  }

  #rawLength(tag: number): number {
    if ((tag & 0xe0) === 0xa0) return tag & 0x1f;
    if (tag === 0xd9 || tag === 0xc4) return this.#unsigned(1);
    if (tag === 0xda || tag === 0xc5) return this.#unsigned(2);
    if (tag === 0xdb || tag === 0xc6) return this.#unsigned(4);
    if (tag === 0xc0) return 0;
    if (tag >= 0xc7 && tag <= 0xc9) return this.#unsigned(1 << (tag - 0xc7)) + 1; // ext: one more byte for its type
    throw unexpected(tag, "text or bytes");
  }

  #unsigned(size: number): number {
    const start = this.#advance(size);
    return size === 1 ? (this.bytes[start] ?? 0) : this.bytes.readUIntBE(start, size);
  }

  #matches(name: Uint8Array, start: number, length: number): boolean {
    if (name.length !== length) return false;
    for (let i = 0; i < length; i++) if (this.bytes[start + i] !== name[i]) return false;
    return true;
  }

  #tag(): number {
    if (this.at >= this.end) throw truncated(1);
    return this.bytes[this.at++] ?? 0;
  }

  /** Moves past the next `length` bytes and returns where they begin. */
  #advance(length: number): number {
    const start = this.at;
    if (start + length > this.end) throw truncated(start + length - this.end);
    this.at = start + length;
    return start;
  }
}

/**
 * Bytes that follow the tags of nil, truth values, numbers and extensions of fixed size. Extensions include their type
 * byte.
 */
const fixedSizes: Readonly<Record<number, number>> = {
  192: 0, // nil
  194: 0, // false
  195: 0,
  202: 4, // float 32
  203: 8,
  204: 1, // uint 8
  205: 2,
  206: 4,
  207: 8,
  208: 1, // int 8
  209: 2,
  210: 4,
  211: 8,
  212: 2, // fixext 1
  213: 3,
  214: 5,
  215: 9,
  216: 17,
};

function atMost(max: number, count: number): number {
  if (count <= max) return count;
  throw new MalformedMessage(`gossip message has a list of ${count}: at most ${max} are accepted`);
}

function unexpected(tag: number, wanted: string): MalformedMessage {
  return new MalformedMessage(`gossip message has 0x${tag.toString(16)} instead of ${wanted}`);
}
