import { type Codec, readU16, type Value, type Writer } from "./wire.ts";

const headerSize = 4;
/** Attribute type flag that marks a payload of nested attributes. See include/uapi/linux/netlink.h. */
const NLA_F_NESTED = 0x8000;
const NLA_TYPE_MASK = 0x3fff;

/** An attribute declaration: its netlink type number and the codec for its value. */
export interface Attribute<T> {
  readonly number: number;
  readonly codec: Codec<T>;
  /** Whether the attribute is written with NLA_F_NESTED. */
  readonly nested: boolean;
}

/** Schema for a set of attributes. Names are arbitrary; attributes are written in declaration order. */
export type AttributeShape = Readonly<Record<string, Attribute<unknown>>>;

/** The values of a set of attributes. Every attribute is optional. */
export type AttributeValues<S extends AttributeShape> = {
  readonly [K in keyof S]?: (S[K] extends Attribute<infer T> ? T : never) | undefined;
};

export function attribute<T>(number: number, codec: Codec<T>): Attribute<T> {
  return { number, codec, nested: false };
}

/** Declares an attribute that contains other attributes and is written with NLA_F_NESTED. */
export function nested<T>(number: number, codec: Codec<T>): Attribute<T> {
  return { number, codec, nested: true };
}

/**
 * Returns a codec for a set of attributes. Decoding skips unknown types, since newer kernels add attributes.
 * If an attribute is repeated, the last one wins.
 */
export function attributes<const S extends AttributeShape>(shape: S): Codec<AttributeValues<S>> {
  const declared = Object.entries(shape);
  const byNumber = new Map(declared.map(([name, one]) => [one.number, { name, codec: one.codec }]));
  return {
    write(writer, values) {
      // AttributeValues already enforces the names and types; the cast only allows indexing by string.
      const given = values as Readonly<Record<string, unknown>>;
      for (const [name, one] of declared) {
        const value = given[name];
        if (value !== undefined)
          writeAttribute(writer, one.number, one.nested, (w) => one.codec.write(w, value));
      }
    },
    read(buffer) {
      const result: Record<string, unknown> = {};
      walkAttributes(buffer, (number, start, end) => {
        const known = byNumber.get(number);
        if (known === undefined) return;
        const value = known.codec.read(buffer.subarray(start, end));
        if (value !== undefined) result[known.name] = value;
      });
      return result as AttributeValues<S>; // keys and values were built from the schema
    },
  };
}

/** Returns a codec for a list encoded as a repeated attribute: `[LIST_ELEM: ..., LIST_ELEM: ...]`. */
export function attributeList<T>(
  number: number,
  codec: Codec<T>,
  options: { readonly nested: boolean },
): Codec<readonly T[]> {
  return {
    write(writer, values) {
      for (const value of values)
        writeAttribute(writer, number, options.nested, (w) => codec.write(w, value));
    },
    read(buffer) {
      const values: T[] = [];
      for (const one of readAttributes(buffer))
        if (one.number === number) values.push(codec.read(one.payload));
      return values;
    },
  };
}

/** Writes one attribute: the header, the value written by `body`, and padding. */
export function writeAttribute(
  writer: Writer,
  number: number,
  isNested: boolean,
  body: (writer: Writer) => void,
): void {
  const start = beginAttribute(writer, number, isNested);
  body(writer);
  endAttribute(writer, start);
}

/** Writes an attribute header and returns the offset to pass to {@link endAttribute} after the value. */
export function beginAttribute(writer: Writer, number: number, isNested: boolean): number {
  const start = writer.length;
  writer.u16(0);
  writer.u16(isNested ? number | NLA_F_NESTED : number);
  return start;
}

/** Completes the attribute at offset `start`: sets its length and adds padding. */
export function endAttribute(writer: Writer, start: number): void {
  writer.setU16(start, writer.length - start);
  writer.align();
}

/** Returns the attributes in `buffer`. Throws RangeError when an attribute's length is invalid. */
export function readAttributes(
  buffer: Buffer,
): readonly { readonly number: number; readonly payload: Buffer }[] {
  const found: { readonly number: number; readonly payload: Buffer }[] = [];
  walkAttributes(buffer, (number, start, end) => {
    found.push({ number, payload: buffer.subarray(start, end) });
  });
  return found;
}

/**
 * Calls `visit` with each attribute's type number and value offsets. Avoids allocations, because dumps
 * contain many attributes and most are ignored.
 */
function walkAttributes(buffer: Buffer, visit: (number: number, start: number, end: number) => void): void {
  let at = 0;
  while (at + headerSize <= buffer.length) {
    const length = readU16(buffer, at);
    if (length < headerSize || at + length > buffer.length) {
      throw new RangeError(
        `netlink attribute at offset ${at} has invalid length ${length} (buffer is ${buffer.length} bytes)`,
      );
    }
    visit(readU16(buffer, at + 2) & NLA_TYPE_MASK, at + headerSize, at + length);
    at += (length + 3) & ~3;
  }
}

/** The value type of an {@link attributes} codec. */
export type Attributes<C> = Value<C>;
