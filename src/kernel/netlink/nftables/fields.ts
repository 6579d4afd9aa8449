import type { Codec, Writer } from "../wire.ts";
import {
  bytesWith,
  type Datatype,
  type DatatypeName,
  datatypeById,
  datatypes,
  type FieldValue,
} from "./datatypes.ts";

/** An integer of `integer` bits, at most 48. It is in network order unless `order` is "host". */
export interface IntegerField {
  readonly integer: number;
  readonly order?: "host";
}

/** `raw` bytes of unknown meaning, as in a set of another program. Their value is hexadecimal text. */
export interface RawField {
  readonly raw: number;
}

/** Type of one field of a key or of a map's data. */
export type FieldType = DatatypeName | IntegerField | RawField;

/** nft gives the number 0 to no type. A set gets it if nft need not know the set's type. */
const rawId = 0;
const integerId = 4;
const maximumIntegerBytes = 6;

/** Returns the properties of a field's type. Throws RangeError for an integer of an invalid size. */
export function fieldDatatype(type: FieldType): Datatype {
  if (typeof type === "string") return datatypes[type];
  if ("raw" in type) return { id: rawId, size: type.raw, order: "network", codec: rawCodec(type.raw) };
  const size = Math.ceil(type.integer / 8);
  if (size < 1 || size > maximumIntegerBytes)
    throw new RangeError(`an integer field cannot have ${type.integer} bits`);
  const order = type.order ?? "network";
  return { id: integerId, size, order, codec: integerCodec(size, order) };
}

/** Returns the field type with nft's number `id` and `size` bytes. Returns undefined if there is none. */
function fieldFromId(id: number, size: number, order: "network" | "host"): FieldType | undefined {
  if (id === integerId && size <= maximumIntegerBytes)
    return order === "host" ? { integer: size * 8, order } : { integer: size * 8 };
  const name = datatypeById(id);
  return name !== undefined && datatypes[name].size === size ? name : undefined;
}

/** Encodes a value. Throws RangeError if the field cannot hold it, INVALID_ADDRESS for a malformed address. */
export function encodeField(type: FieldType, value: FieldValue): Buffer {
  return bytesWith(fieldDatatype(type).codec, value);
}

/** Decodes a value. */
export function decodeField(type: FieldType, bytes: Buffer): FieldValue {
  return fieldDatatype(type).codec.read(bytes);
}

function rawCodec(size: number): Codec<FieldValue> {
  return {
    write(writer, value) {
      const bytes = Buffer.from(String(value), "hex");
      if (bytes.length !== size) throw new RangeError(`${value} has ${bytes.length} bytes, not ${size}`);
      writer.bytes(bytes);
    },
    read: (bytes) => bytes.toString("hex"),
  };
}

function integerCodec(size: number, order: "network" | "host"): Codec<FieldValue> {
  const little = order === "host" && hostIsLittle;
  return {
    write(writer, value) {
      if (typeof value !== "number" || !Number.isInteger(value) || value < 0 || value >= 2 ** (size * 8))
        throw new RangeError(`${JSON.stringify(value)} is not an integer of ${size * 8} bits`);
      const bytes = Buffer.alloc(size);
      if (little) bytes.writeUIntLE(value, 0, size);
      else bytes.writeUIntBE(value, 0, size);
      writer.bytes(bytes);
    },
    read: (bytes) => (little ? bytes.readUIntLE(0, size) : bytes.readUIntBE(0, size)),
  };
}

const hostIsLittle = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1;

/** nft packs the type numbers of a concatenation into one, six bits each (nftables: include/datatype.h, TYPE_BITS). */
const idBits = 6;
const idMask = (1 << idBits) - 1;

/** Returns the bytes that a field takes. In a concatenation, each field is padded to a multiple of four bytes. */
function partSize(fields: readonly FieldType[], field: FieldType): number {
  const { size } = fieldDatatype(field);
  return fields.length === 1 ? size : (size + 3) & ~3;
}

/** Returns the length in bytes of a key, or of a map's data, with these fields. */
export function lengthOfFields(fields: readonly FieldType[]): number {
  return fields.reduce((sum, field) => sum + partSize(fields, field), 0);
}

/** Returns the length of each field in bytes, without padding. NFTA_SET_DESC_CONCAT contains these lengths. */
export function partLengths(fields: readonly FieldType[]): readonly number[] {
  return fields.map((field) => fieldDatatype(field).size);
}

/** Returns nft's type number for a key: the number of its only field, or the packed numbers of all fields. */
export function typeIdOf(fields: readonly FieldType[]): number {
  return fields.reduce((id, field) => ((id << idBits) | fieldDatatype(field).id) >>> 0, 0);
}

/** Type information in the dump of a set, for its key or its data. */
export interface DumpedType {
  readonly id: number;
  /** In bytes. */
  readonly length: number;
  /** Byte order of a single integer, if nft stored it in the userdata. */
  readonly order?: "network" | "host" | undefined;
  /** Type of each field that is an integer, if the set has a `typeof` declaration. */
  readonly integers?: readonly (FieldType | undefined)[] | undefined;
}

/** Returns the fields of a dumped set. Returns one raw field if their types are unknown. */
export function fieldsOf(dumped: DumpedType): readonly FieldType[] {
  const ids = splitId(dumped.id);
  if (ids.length <= 1) {
    const single = fieldFromId(dumped.id, dumped.length, dumped.order ?? "network");
    return [single ?? { raw: dumped.length }];
  }
  const fields = ids.map((id, i) => dumped.integers?.[i] ?? sized(id));
  const known = fields.filter((field) => field !== undefined);
  const fits = known.length === fields.length && lengthOfFields(known) === dumped.length;
  return fits ? known : [{ raw: dumped.length }];
}

function splitId(id: number): readonly number[] {
  const ids: number[] = [];
  for (let rest = id; rest !== 0; rest >>>= idBits) ids.unshift(rest & idMask);
  return ids;
}

/** Returns the data type with this number. Returns undefined for an integer, whose size the number does not tell. */
function sized(id: number): FieldType | undefined {
  for (const size of [1, 2, 4, 6, 16]) {
    const field = fieldFromId(id, size, "network");
    if (typeof field === "string") return field;
  }
  return undefined;
}

/** Writes a key in the format of {@link encodeFields}. Throws the same errors. */
export function writeFields(
  writer: Writer,
  fields: readonly FieldType[],
  values: readonly FieldValue[],
): void {
  if (fields.length !== values.length)
    throw new RangeError(
      `there are ${values.length} values for ${fields.length} fields: ${values.join(" . ")}`,
    );
  for (let i = 0; i < fields.length; i++) {
    const field = fields[i];
    const value = values[i];
    if (field === undefined || value === undefined) continue; // only for the compiler: both lists are complete
    const { codec, size } = fieldDatatype(field);
    codec.write(writer, value);
    if (fields.length > 1) writer.zeros(-size & 3);
  }
}

/**
 * Encodes a key in the kernel's format: one field after the other, in a concatenation each padded with zeros.
 * Throws RangeError if the number of values is wrong, or if a field cannot hold its value. Throws
 * INVALID_ADDRESS for a malformed address.
 */
export function encodeFields(fields: readonly FieldType[], values: readonly FieldValue[]): Buffer {
  return bytesWith({ write: (writer) => writeFields(writer, fields, values) }, undefined);
}

/** Decodes the values of a key. Throws RangeError if `bytes` is too short. */
export function decodeFields(fields: readonly FieldType[], bytes: Uint8Array): readonly FieldValue[] {
  return splitFields(fields, bytes).map(({ field, bytes }) => decodeField(field, bytes));
}

/**
 * Splits a key into its fields, without their padding. The parts share the memory of `bytes`. Throws
 * RangeError if `bytes` is too short.
 */
export function splitFields(fields: readonly FieldType[], bytes: Uint8Array) {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 0;
  return fields.map((field) => {
    const { size } = fieldDatatype(field);
    if (at + size > buffer.length) throw new RangeError(`${buffer.length} bytes are too few for the fields`);
    const part = { field, bytes: buffer.subarray(at, at + size) };
    at += partSize(fields, field);
    return part;
  });
}
