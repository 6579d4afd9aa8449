import { compact } from "../../../../core/index.ts";
import { attribute, attributeList, attributes, nested } from "../attributes.ts";
import { NLM_F_CREATE } from "../message.ts";
import { bytes, type Codec, text, u32be, u64be } from "../wire.ts";
import { flagBits } from "./codecs.ts";
import type { Change } from "./commit.ts";
import {
  type DumpedType,
  type FieldType,
  fieldDatatype,
  fieldsOf,
  lengthOfFields,
  partLengths,
  typeIdOf,
} from "./fields.ts";
import { describe, request, type TableFamily, type TableName } from "./protocol.ts";
import { decodeTypeof, encodeTypeof, integerOf, type TypeofField } from "./typeof.ts";
import {
  readUserdata,
  type UserdataEntry,
  u32Entry,
  u32Value,
  userdataValue,
  writeUserdata,
} from "./userdata.ts";

/** The type and options of a set, map or verdict map. */
export interface SetType {
  /** Key field types. Multiple fields form a concatenation. */
  readonly key: readonly FieldType[];
  /** Value field types if this is a map, or "verdict" for a verdict map. Omit for a plain set. */
  readonly data?: readonly FieldType[] | "verdict";
  /** Keys may be ranges and prefixes. */
  readonly interval?: true;
  /** Enables element timeouts. A number sets the default timeout; `true` enables them with no default. */
  readonly timeoutMs?: number | true;
  /**
   * Allows rules to add elements. `size` must also be set, because otherwise the kernel fills in a default
   * size, which would be reported as drift.
   */
  readonly dynamic?: true;
  /** Makes the set immutable once a rule references it. */
  readonly constant?: true;
  /** Maximum number of elements. */
  readonly size?: number;
  /** nft `typeof` declaration. Required to read back the size of integers in a concatenated key. */
  readonly typeof?: { readonly key: readonly TypeofField[]; readonly data?: readonly TypeofField[] };
}

export interface SetName extends TableName {
  readonly set: string;
}

/** A set or map as the kernel reports it. */
export interface NftSet extends SetName {
  readonly type: SetType;
  /** The set belongs to one rule and is deleted with the rule. */
  readonly anonymous: boolean;
}

/** The size that the kernel gives a dynamic set when a rule first inserts into it. */
export const defaultDynamicSize = 65_535;

/** NFT_SET_* flags. */
const setFlags = {
  anonymous: 0x1,
  constant: 0x2,
  interval: 0x4,
  map: 0x8,
  timeout: 0x10,
  dynamic: 0x20,
  concatenated: 0x80,
} as const;
const NFT_DATA_VERDICT = 0xffffff00;

/** Userdata entry types that nft stores on sets (NFTNL_UDATA_SET_* in include/libnftnl/udata.h). */
const userdataTypes = {
  keyOrder: 0,
  dataOrder: 1,
  keyTypeof: 3,
  dataTypeof: 4,
} as const;
/** Byte orders in userdata (nftables: include/datatype.h, enum byteorder). A concatenation has none. */
const orders = { none: 0, host: 1, network: 2 } as const;

const fieldLength = nested(1, attributes({ length: attribute(1, u32be) }));
const description = attributes({
  size: attribute(1, u32be),
  concatenation: nested(2, attributeList(fieldLength.number, fieldLength.codec, { nested: true })),
});

/** Codec for the NFTA_SET_* attributes. */
export const setAttributes = attributes({
  table: attribute(1, text),
  name: attribute(2, text),
  flags: attribute(3, u32be),
  keyType: attribute(4, u32be),
  keyLength: attribute(5, u32be),
  dataType: attribute(6, u32be),
  dataLength: attribute(7, u32be),
  id: attribute(10, u32be),
  description: nested(9, description),
  timeout: attribute(11, u64be),
  userdata: attribute(13, bytes),
});

type Wire = typeof setAttributes extends Codec<infer T> ? T : never;

/** Whether the set stores an interval as one element (pipapo backend) instead of two (rbtree). */
export function hasKeyEnds(type: SetType): boolean {
  return type.interval === true && type.key.length > 1;
}

/** Converts a set type to its wire attributes. Throws RangeError if the type is invalid. */
export function setTypeToWire(type: SetType, anonymous: boolean): Wire {
  checkType(type);
  const wantsFlags = {
    anonymous,
    constant: type.constant || anonymous,
    interval: type.interval,
    map: type.data !== undefined,
    timeout: type.timeoutMs !== undefined,
    dynamic: type.dynamic,
    concatenated: hasKeyEnds(type),
  };
  // Object.keys returns string[]; the keys are those of setFlags.
  const names = (Object.keys(setFlags) as (keyof typeof setFlags)[]).filter((name) => wantsFlags[name]);
  return {
    flags: flagBits(setFlags, names),
    keyType: typeIdOf(type.key),
    keyLength: lengthOfFields(type.key),
    ...dataToWire(type.data),
    description: describeKey(type),
    timeout: typeof type.timeoutMs === "number" ? BigInt(type.timeoutMs) : undefined,
    userdata: writeUserdata(setUserdata(type)),
  };
}

function checkType(type: SetType): void {
  if (type.key.length === 0) throw new RangeError("the set has no key");
  if (type.dynamic && type.size === undefined) throw new RangeError("a dynamic set needs a size");
  const isInteger = (field: FieldType) => typeof field === "object" && "integer" in field;
  if (type.key.length > 1 && type.key.some(isInteger) && type.typeof === undefined)
    throw new RangeError(
      "an integer in a concatenation needs `typeof`, because its size cannot be read back otherwise",
    );
}

function dataToWire(data: SetType["data"]): Pick<Wire, "dataType" | "dataLength"> {
  if (data === undefined) return {};
  if (data === "verdict") return { dataType: NFT_DATA_VERDICT, dataLength: 0 };
  return { dataType: typeIdOf(data), dataLength: lengthOfFields(data) };
}

function describeKey(type: SetType): Wire["description"] {
  const lengths = hasKeyEnds(type) ? partLengths(type.key).map((length) => ({ length })) : undefined;
  // Given a size, the kernel allocates the whole hash table up front. With its default, the table grows on demand.
  const size = type.dynamic && type.size === defaultDynamicSize ? undefined : type.size;
  if (lengths === undefined && size === undefined) return undefined;
  return compact({ size, concatenation: lengths });
}

function orderOf(fields: readonly FieldType[]): number {
  const [only] = fields;
  return fields.length === 1 && only !== undefined ? orders[fieldDatatype(only).order] : orders.none;
}

function setUserdata(type: SetType): readonly UserdataEntry[] {
  const entries = [u32Entry(userdataTypes.keyOrder, orderOf(type.key))];
  if (type.data !== undefined && type.data !== "verdict")
    entries.push(u32Entry(userdataTypes.dataOrder, orderOf(type.data)));
  const { key, data } = type.typeof ?? {};
  if (key !== undefined) entries.push({ type: userdataTypes.keyTypeof, value: encodeTypeof(key) });
  if (data !== undefined) entries.push({ type: userdataTypes.dataTypeof, value: encodeTypeof(data) });
  return entries;
}

/** Decodes an {@link NftSet} from message attributes. Unknown key or data types become one raw field. */
export function setFromWire(family: TableFamily, wire: Wire): NftSet {
  const bits = wire.flags ?? 0;
  return {
    family,
    table: wire.table ?? "",
    set: wire.name ?? "",
    type: setTypeFromWire(wire),
    anonymous: (bits & setFlags.anonymous) !== 0,
  };
}

function setTypeFromWire(wire: Wire): SetType {
  const bits = wire.flags ?? 0;
  const has = (flag: keyof typeof setFlags) => ((bits & setFlags[flag]) === 0 ? undefined : (true as const));
  const userdata = readUserdata(wire.userdata);
  const keyTypeof = decodeTypeof(userdataValue(userdata, userdataTypes.keyTypeof));
  const dataTypeof = decodeTypeof(userdataValue(userdata, userdataTypes.dataTypeof));
  const timeout = wire.timeout === undefined || wire.timeout === 0n ? undefined : Number(wire.timeout);
  return {
    key: fieldsOf({
      ...dumpedType(wire.keyType, wire.keyLength, keyTypeof),
      order: orderFrom(userdataValue(userdata, userdataTypes.keyOrder)),
    }),
    ...compact({
      data: dataOf(wire, dataTypeof, orderFrom(userdataValue(userdata, userdataTypes.dataOrder))),
      interval: has("interval"),
      timeoutMs: has("timeout") && (timeout ?? (true as const)),
      dynamic: has("dynamic"),
      constant: has("anonymous") ? undefined : has("constant"),
      size: wire.description?.size,
      typeof: keyTypeof === undefined ? undefined : { key: keyTypeof, ...compact({ data: dataTypeof }) },
    }),
  };
}

function dataOf(
  wire: Wire,
  declared: readonly TypeofField[] | undefined,
  order: DumpedType["order"],
): SetType["data"] {
  if (((wire.flags ?? 0) & setFlags.map) === 0) return undefined;
  if (wire.dataType === NFT_DATA_VERDICT) return "verdict";
  return fieldsOf({ ...dumpedType(wire.dataType, wire.dataLength, declared), order });
}

function dumpedType(
  id: number | undefined,
  length: number | undefined,
  declared: readonly TypeofField[] | undefined,
): DumpedType {
  return { id: id ?? 0, length: length ?? 0, integers: declared?.map(integerOf) };
}

function orderFrom(value: Uint8Array | undefined): DumpedType["order"] {
  return u32Value(value) === orders.host ? "host" : "network";
}

const describeSet = (name: SetName) => describe("set", name, name.set);

// The kernel requires an ID for every new set, even if nothing refers to it. Named sets count up from
// 0x80000000 and anonymous sets from 1.
let lastNamedId = 0x8000_0000;

/** Builds a request that creates a set. Other requests in the batch can refer to the set by `id`. */
export function setRequest(
  name: SetName,
  type: SetType,
  init: { readonly id: number; readonly anonymous?: boolean },
): Change {
  return request({
    call: "NFT_MSG_NEWSET",
    family: name.family,
    flags: NLM_F_CREATE,
    object: describeSet(name),
    codec: setAttributes,
    value: {
      table: name.table,
      name: name.set,
      id: init.id,
      ...setTypeToWire(type, init.anonymous === true),
    },
  });
}

/**
 * Builds a change that creates a set or map. The commit fails with EEXIST if the set already exists with a
 * different type. Throws RangeError if the type is invalid.
 */
export function addSet(name: SetName, type: SetType): readonly Change[] {
  lastNamedId = lastNamedId >= 0xffff_ffff ? 0x8000_0000 : lastNamedId + 1;
  return [setRequest(name, type, { id: lastNamedId })];
}

/** Builds a change that deletes a set and its elements. Fails with EBUSY if a rule still uses the set. */
export function deleteSet(name: SetName): readonly Change[] {
  return [
    request({
      call: "NFT_MSG_DELSET",
      family: name.family,
      object: describeSet(name),
      codec: setAttributes,
      value: { table: name.table, name: name.set },
    }),
  ];
}
