import { type AttributeShape, type AttributeValues, attributes, readAttributes } from "../attributes.ts";
import { type Codec, u32be } from "../wire.ts";

/** A lowercase hex string such as `7f00000b`. Unlike a Buffer, it compares and prints as plain data. */
export type Hex = string;

/** Codec that represents bytes as a hex string. */
export const hex: Codec<Hex> = {
  write: (writer, value) => writer.bytes(Buffer.from(value, "hex")),
  read: (bytes) => bytes.toString("hex"),
};

export interface ExactOptions {
  /** Type number of the empty NFTA_*_PAD attribute used for 64-bit alignment. */
  readonly pad?: number;
}

/**
 * A strict version of {@link attributes} that throws RangeError when decoding an attribute not in `shape`.
 * The caller then falls back to the raw bytes, so that rule comparison never overlooks an attribute.
 */
export function exactly<const S extends AttributeShape>(
  shape: S,
  options: ExactOptions = {},
): Codec<AttributeValues<S>> {
  const codec = attributes(shape);
  const known = new Set(Object.values(shape).map((one) => one.number));
  if (options.pad !== undefined) known.add(options.pad);
  return {
    write: codec.write,
    read(bytes) {
      for (const { number } of readAttributes(bytes))
        if (!known.has(number)) throw new RangeError(`attribute ${number} is not declared`);
      return codec.read(bytes);
    },
  };
}

/** Returns undefined if `decode` throws RangeError, as it does for anything that weft doesn't model. */
export function ifSupported<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

/** Returns a mandatory attribute's value. Throws a RangeError that names `what` if it is missing. */
export function required<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new RangeError(`${what} is missing`);
  return value;
}

/**
 * Returns a codec that maps a big-endian 32-bit kernel enum to symbolic names. Decoding an unknown value
 * throws RangeError, so that the caller can fall back to the raw bytes.
 */
export function symbol<const K extends string>(table: Readonly<Record<K, number>>): Codec<K> {
  const names = namesByNumber(table);
  return {
    write: (writer, name) => u32be.write(writer, table[name]),
    read(bytes) {
      const number = u32be.read(bytes);
      const name = names.get(number);
      if (name === undefined) throw new RangeError(`unknown value ${number}`);
      return name;
    },
  };
}

/**
 * Returns a codec that maps a big-endian 32-bit bitmask to flag names, in `table` order. Decoding an unknown
 * bit throws RangeError.
 */
export function flags<const K extends string>(table: Readonly<Record<K, number>>): Codec<readonly K[]> {
  return {
    write: (writer, names) => u32be.write(writer, flagBits(table, names)),
    read: (bytes) => flagNames(table, u32be.read(bytes)),
  };
}

/** Converts flag names to a bitmask. */
export function flagBits<K extends string>(
  table: Readonly<Record<K, number>>,
  names: readonly K[] | undefined,
): number {
  return (names ?? []).reduce((bits, name) => bits | table[name], 0) >>> 0;
}

/** Converts a bitmask to flag names, in `table` order. Throws RangeError for an unknown bit. */
export function flagNames<K extends string>(table: Readonly<Record<K, number>>, bits: number): readonly K[] {
  const found: K[] = [];
  let rest = bits;
  for (const [number, name] of namesByNumber(table)) {
    if (number === 0 || (bits & number) >>> 0 !== number) continue;
    found.push(name);
    rest &= ~number;
  }
  if (rest !== 0) throw new RangeError(`unknown flags 0x${(rest >>> 0).toString(16)}`);
  return found;
}

function namesByNumber<K extends string>(table: Readonly<Record<K, number>>): Map<number, K> {
  // Object.keys returns string[]; the keys are of type K.
  return new Map((Object.keys(table) as K[]).map((name) => [table[name], name]));
}

/**
 * An nftables register: "verdict", or a 32-bit slot numbered 0 to 15. Values longer than four bytes span
 * consecutive slots; an IPv6 address or interface name uses four.
 */
export type Register = "verdict" | number;

/** Number of 32-bit register slots. */
export const slotCount = 16;

/** Returns the number of register slots needed to hold `bytes` bytes. */
export function slotsOf(bytes: number): number {
  return Math.ceil(bytes / 4);
}

const NFT_REG_VERDICT = 0;
const NFT_REG_1 = 1;
const NFT_REG_4 = 4;
const NFT_REG32_00 = 8;

/**
 * Codec for register numbers. Slots 0, 4, 8 and 12 also have the legacy numbers NFT_REG_1 to NFT_REG_4. The
 * kernel accepts either form but dumps the legacy one, so this codec writes that too.
 */
export const register: Codec<Register> = {
  write(writer, value) {
    if (value === "verdict") u32be.write(writer, NFT_REG_VERDICT);
    else if (value % 4 === 0) u32be.write(writer, NFT_REG_1 + value / 4);
    else u32be.write(writer, NFT_REG32_00 + value);
  },
  read(bytes) {
    const number = u32be.read(bytes);
    if (number === NFT_REG_VERDICT) return "verdict";
    if (number <= NFT_REG_4) return (number - NFT_REG_1) * 4;
    if (number < NFT_REG32_00 || number >= NFT_REG32_00 + slotCount)
      throw new RangeError(`unknown register ${number}`);
    return number - NFT_REG32_00;
  },
};

/**
 * The kernel name and attribute codec of an nftables expression. One codec may handle several expression
 * kinds: "meta" both loads and sets packet metadata.
 */
export interface ExpressionCodec<E> {
  readonly name: string;
  readonly codec: Codec<E>;
}

/** Creates an expression codec. `toWire` and `fromWire` convert to and from netlink attributes. */
export function expressionCodec<W, E>(
  name: string,
  layout: Codec<W>,
  toWire: (expression: E) => W,
  fromWire: (wire: W) => E,
): ExpressionCodec<E> {
  return {
    name,
    codec: {
      write: (writer, expression) => layout.write(writer, toWire(expression)),
      read: (bytes) => fromWire(layout.read(bytes)),
    },
  };
}

/** Maps the kernel's default value to undefined, since rules are compared with defaults omitted. */
export function nonDefault<T>(value: T | undefined, defaultValue: T): T | undefined {
  return value === defaultValue ? undefined : value;
}
