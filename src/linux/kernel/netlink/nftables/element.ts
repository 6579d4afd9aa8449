import { compact } from "../../../../core/index.ts";
import {
  attribute,
  attributeList,
  attributes,
  beginAttribute,
  endAttribute,
  nested,
  readAttributes,
  writeAttribute,
} from "../attributes.ts";
import { NLM_F_CREATE } from "../message.ts";
import { bytes, type Codec, text, u32be, u64be, Writer } from "../wire.ts";
import { ifSupported } from "./codecs.ts";
import type { Change } from "./commit.ts";
import { type Verdict, verdictCodec } from "./data.ts";
import type { FieldValue } from "./datatypes.ts";
import { elementExpression } from "./expressions/dynset.ts";
import {
  decodeFields,
  encodeFields,
  type FieldType,
  lengthOfFields,
  splitFields,
  writeFields,
} from "./fields.ts";
import { type Bounds, boundsOf, boundsToKeyPart, type KeyPart, predecessor, successor } from "./interval.ts";
import { describe, type MessageName, request } from "./protocol.ts";
import { hasKeyEnds, type SetName, type SetType } from "./set.ts";

/** An element of a set, map or verdict map. */
export interface SetElement {
  /** One part per key field, or "*" for the catch-all element, which matches all other keys. */
  readonly key: readonly KeyPart[] | "*";
  /** Maps only: one value per data field, or a verdict. */
  readonly data?: readonly FieldValue[] | Verdict;
  /** Lifetime in milliseconds. Only present in elements that were read from the kernel. */
  readonly timeoutMs?: number;
  /** Remaining lifetime in milliseconds. Only present in elements that were read from the kernel. */
  readonly expiresInMs?: number;
  /** The element's packet counter. Only present on dynamic set elements read from the kernel. */
  readonly packets?: number;
}

const NFT_SET_ELEM_INTERVAL_END = 1;
const NFT_SET_ELEM_CATCHALL = 2;

/** Attribute numbers: NFTA_SET_ELEM_KEY, NFTA_SET_ELEM_DATA and NFTA_DATA_VALUE. */
const keyNumber = 1;
const dataNumber = 2;
const valueNumber = 1;

const keyData = nested(keyNumber, attributes({ value: attribute(valueNumber, bytes) }));
const elementData = attributes({ value: attribute(valueNumber, bytes), verdict: nested(2, verdictCodec) });

/** Codec for the NFTA_SET_ELEM_* attributes. */
const elementAttributes = attributes({
  flags: attribute(3, u32be),
  key: keyData,
  keyEnd: nested(10, keyData.codec),
  data: nested(dataNumber, elementData),
  timeout: attribute(4, u64be),
  expiration: attribute(5, u64be),
  expression: attribute(7, bytes),
});

/** Wire format of a set element. In a single-field interval set, each bound is a separate entry. */
export type ElementWire = typeof elementAttributes extends Codec<infer T> ? T : never;

/**
 * Encodes an element as list entries: a start and an end entry for single-field interval sets, and one entry
 * otherwise. Throws RangeError, INVALID_ADDRESS or INVALID_PREFIX if the element doesn't match the set's
 * type.
 */
export function elementToWire(type: SetType, element: SetElement): readonly ElementWire[] {
  const rest = dataToWire(type, element);
  if (element.key === "*") return [{ flags: NFT_SET_ELEM_CATCHALL, ...rest }];
  if (!type.interval) return [{ key: { value: encodeFields(type.key, singles(element.key)) }, ...rest }];
  const bounds = boundsOfKey(type.key, element.key);
  if (hasKeyEnds(type)) return [{ key: { value: bounds.low }, keyEnd: { value: bounds.high }, ...rest }];
  const end = successor(bounds.high);
  const begin = { key: { value: bounds.low }, ...rest };
  // An interval that extends to the maximum value has no end entry, because the end is exclusive.
  return end === undefined ? [begin] : [begin, { key: { value: end }, flags: NFT_SET_ELEM_INTERVAL_END }];
}

/** Appends an element to a list, with the same encoding and errors as {@link elementToWire}. */
function writeElement(writer: Writer, type: SetType, element: SetElement): void {
  const { key, data } = element;
  const isPlain = key !== "*" && type.interval !== true;
  if (isPlain && (data === undefined || isList(data))) {
    // Fast path for simple elements, which can number in the thousands: skip the intermediate objects.
    const start = beginAttribute(writer, listEntry, true);
    writeValue(writer, keyNumber, type.key, singles(key));
    if (data !== undefined) writeValue(writer, dataNumber, dataFields(type), data);
    endAttribute(writer, start);
    return;
  }
  for (const wire of elementToWire(type, element))
    writeAttribute(writer, listEntry, true, () => elementAttributes.write(writer, wire));
}

/** NFTA_LIST_ELEM, the attribute type of a list entry. */
const listEntry = 1;

function writeValue(
  writer: Writer,
  number: number,
  fields: readonly FieldType[],
  values: readonly FieldValue[],
): void {
  const start = beginAttribute(writer, number, true);
  const value = beginAttribute(writer, valueNumber, false);
  writeFields(writer, fields, values);
  endAttribute(writer, value);
  endAttribute(writer, start);
}

function dataFields({ data: fields }: SetType): readonly FieldType[] {
  if (fields === undefined) throw new RangeError("the element has data, but the set is not a map");
  if (fields === "verdict") throw new RangeError("the element has values, but the map contains verdicts");
  return fields;
}

function isList(data: NonNullable<SetElement["data"]>): data is readonly FieldValue[] {
  return Array.isArray(data);
}

function dataToWire(type: SetType, { data }: SetElement): Pick<ElementWire, "data"> {
  if (data === undefined) return {}; // a deletion sends only the key
  if (isList(data)) return { data: { value: encodeFields(dataFields(type), data) } };
  if (type.data === undefined) throw new RangeError("the element has data, but the set is not a map");
  return { data: { verdict: data } };
}

function singles(parts: readonly KeyPart[]): readonly FieldValue[] {
  if (!parts.every(isSingle)) throw new RangeError("the element is a range, but the set has no `interval`");
  return parts;
}

function isSingle(part: KeyPart): part is FieldValue {
  return typeof part !== "object";
}

function boundsOfKey(fields: readonly FieldType[], parts: readonly KeyPart[]): Bounds {
  if (fields.length !== parts.length)
    throw new RangeError(`the key has ${parts.length} parts, but the set has ${fields.length} fields`);
  const low = Buffer.alloc(lengthOfFields(fields));
  const high = Buffer.alloc(low.length);
  for (const [i, { field, bytes: slot }] of splitFields(fields, low).entries()) {
    const bounds = boundsOf(field, parts[i] ?? ""); // the lengths were compared above
    slot.set(bounds.low);
    bounds.high.copy(high, slot.byteOffset - low.byteOffset);
  }
  return { low, high };
}

/** Decodes a set dump, merging each interval's start and end entries into one element. */
export function elementsFromWire(type: SetType, dumped: readonly ElementWire[]): readonly SetElement[] {
  const pairs = type.interval && !hasKeyEnds(type);
  return pairs ? pairedElements(type, dumped) : dumped.map((wire) => elementFromWire(type, wire));
}

function elementFromWire(type: SetType, wire: ElementWire): SetElement {
  if (isCatchall(wire)) return { key: "*", ...restOf(type, wire) };
  const low = wire.key?.value ?? Buffer.alloc(0);
  if (!hasKeyEnds(type)) return { key: decodeFields(type.key, low), ...restOf(type, wire) };
  const high = splitFields(type.key, wire.keyEnd?.value ?? low);
  const key = splitFields(type.key, low).map(({ field, bytes }, i) =>
    boundsToKeyPart(field, { low: bytes, high: high[i]?.bytes ?? bytes }),
  );
  return { key, ...restOf(type, wire) };
}

function pairedElements(type: SetType, dumped: readonly ElementWire[]): readonly SetElement[] {
  const [field] = type.key;
  if (field === undefined) return [];
  const found: SetElement[] = dumped.filter(isCatchall).map((wire) => elementFromWire(type, wire));
  let begin: ElementWire | undefined;
  const close = (high: Buffer) => {
    if (begin === undefined) return;
    const low = Buffer.from(begin.key?.value ?? []);
    found.push({ key: [boundsToKeyPart(field, { low, high })], ...restOf(type, begin) });
    begin = undefined;
  };
  for (const wire of dumped.filter((one) => !isCatchall(one)).sort(compareWire)) {
    const at = Buffer.from(wire.key?.value ?? []);
    close(predecessor(at));
    if (!isEnd(wire)) begin = wire;
  }
  close(Buffer.alloc(lengthOfFields(type.key), 0xff));
  return found;
}

const isEnd = (wire: ElementWire) => ((wire.flags ?? 0) & NFT_SET_ELEM_INTERVAL_END) !== 0;
const isCatchall = (wire: ElementWire) => ((wire.flags ?? 0) & NFT_SET_ELEM_CATCHALL) !== 0;

/** Sorts by key. If one interval ends where the next begins, the end comes first. */
function compareWire(a: ElementWire, b: ElementWire): number {
  const order = Buffer.compare(a.key?.value ?? Buffer.alloc(0), b.key?.value ?? Buffer.alloc(0));
  return order || Number(isEnd(b)) - Number(isEnd(a));
}

function restOf(type: SetType, wire: ElementWire): Omit<SetElement, "key"> {
  return compact({
    data: dataFromWire(type, wire.data),
    timeoutMs: wire.timeout === undefined ? undefined : Number(wire.timeout),
    expiresInMs: wire.expiration === undefined ? undefined : Number(wire.expiration),
    packets: type.dynamic && wire.expression && packetsOf(wire.expression),
  });
}

function packetsOf(expression: Uint8Array): number | undefined {
  // Third-party sets can use any expression.
  const inner = ifSupported(() => elementExpression.read(Buffer.from(expression)));
  return inner?.kind === "counter" ? Number(inner.packets ?? 0) : undefined;
}

function dataFromWire(type: SetType, wire: ElementWire["data"]): SetElement["data"] {
  if (wire === undefined) return undefined;
  if (wire.verdict !== undefined) return wire.verdict;
  if (wire.value === undefined || type.data === undefined || type.data === "verdict") return undefined;
  return decodeFields(type.data, wire.value);
}

/** Maximum size in bytes of one element list, since attribute lengths are limited to 16 bits. */
const maxListBytes = 60_000;

/**
 * Codec for an element list. Like the kernel, it ignores each entry's attribute type when decoding, because
 * libnftnl numbers the entries sequentially from 1.
 */
const elementList: Codec<readonly ElementWire[]> = {
  write: attributeList(listEntry, elementAttributes, { nested: true }).write,
  read: (bytes) => [...readAttributes(bytes)].map(({ payload }) => elementAttributes.read(payload)),
};

/** Returns a codec for the NFTA_SET_ELEM_LIST_* attributes. `elements` encodes the list. */
const listAttributes = <T>(elements: Codec<T>) =>
  attributes({
    table: attribute(1, text),
    set: attribute(2, text),
    setId: attribute(4, u32be),
    elements: nested(3, elements),
  });

/** Codec for set element messages. */
export const elementListAttributes = listAttributes(elementList);

/** Codec for set element messages whose element list is already encoded. */
const encodedListAttributes = listAttributes(bytes);

type Wire = typeof encodedListAttributes extends Codec<infer T> ? T : never;

/**
 * Builds the changes that add elements to a set, split across messages as needed. Re-adding an identical
 * element succeeds, but re-adding it with different data fails with EEXIST. `setId` refers to a set that is
 * created in the same batch. Throws RangeError, INVALID_ADDRESS or INVALID_PREFIX if an element doesn't match
 * the type.
 */
export function addElements(
  name: SetName,
  type: SetType,
  elements: readonly SetElement[],
  setId?: number,
): readonly Change[] {
  return messages("NFT_MSG_NEWSETELEM", name, type, elements, { flags: NLM_F_CREATE, setId });
}

/**
 * Builds the changes that delete elements by key, ignoring their data. The commit fails with ENOENT if an
 * element doesn't exist.
 */
export function deleteElements(
  name: SetName,
  type: SetType,
  elements: readonly SetElement[],
): readonly Change[] {
  const keys = elements.map(({ key }) => ({ key }));
  return messages("NFT_MSG_DELSETELEM", name, type, keys, { flags: 0, setId: undefined });
}

/** Builds a change that deletes all elements from a set. */
export function flushSet(name: SetName): readonly Change[] {
  const value = { table: name.table, set: name.set };
  return [elementRequest("NFT_MSG_DELSETELEM", name, value, 0, describeElements(name))];
}

const describeElements = (name: SetName) => describe("elements of set", name, name.set);

function elementRequest(
  call: MessageName,
  name: SetName,
  value: Wire,
  flags: number,
  object: string,
): Change {
  return request({ call, family: name.family, flags, object, codec: encodedListAttributes, value });
}

function messages(
  call: MessageName,
  name: SetName,
  type: SetType,
  elements: readonly SetElement[],
  { flags, setId }: { readonly flags: number; readonly setId: number | undefined },
): readonly Change[] {
  const only = elements.length === 1 ? elements[0] : undefined;
  const object = only
    ? `element ${keyText(only)} of ${describe("set", name, name.set)}`
    : describeElements(name);
  return chunks(type, elements).map((chunk) =>
    elementRequest(call, name, { table: name.table, set: name.set, setId, elements: chunk }, flags, object),
  );
}

/** Encodes elements in chunks that each fit in one message. */
function chunks(type: SetType, elements: readonly SetElement[]): readonly Buffer[] {
  if (elements.length === 0) return [];
  const writer = new Writer();
  const starts = [0];
  for (const element of elements) {
    const start = writer.length;
    writeElement(writer, type, element);
    if (writer.length - (starts.at(-1) ?? 0) > maxListBytes) starts.push(start);
  }
  return starts.map((start, i) => writer.finish().subarray(start, starts[i + 1]));
}

function keyText({ key }: SetElement): string {
  if (key === "*") return key;
  const parts = key.map((part) => (typeof part === "object" ? `${part.from}-${part.to}` : String(part)));
  return parts.join(" . ");
}

/**
 * Sorts elements by encoded key, with "*" first. Sets are unordered, but comparing definitions requires a
 * canonical order. Throws RangeError, INVALID_ADDRESS or INVALID_PREFIX if an element doesn't match the type.
 */
export function sortElements(type: SetType, elements: readonly SetElement[]): readonly SetElement[] {
  return elements
    .map((element) => ({ element, key: firstKey(elementToWire(type, element)) }))
    .sort((a, b) => Buffer.compare(a.key, b.key))
    .map(({ element }) => element);
}

function firstKey([first]: readonly ElementWire[]): Uint8Array {
  return first?.key?.value ?? Buffer.alloc(0);
}
