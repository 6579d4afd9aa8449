import { type NetlinkMessage, splitNfgenmsg } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { type Chain, chainAttributes, chainFromWire } from "./chain.ts";
import { ifSupported } from "./codecs.ts";
import { type ElementWire, elementListAttributes, elementsFromWire, type SetElement } from "./element.ts";
import { describe, familyFromNumber, request, type TableFamily, type TableName } from "./protocol.ts";
import { type Rule, ruleAttributes, ruleFromWire } from "./rule.ts";
import { type NftSet, type SetName, type SetType, setAttributes, setFromWire } from "./set.ts";
import { type Table, tableAttributes, tableFromWire } from "./table.ts";

/** Splits a dumped message into family and attributes, and decodes them with `read`. */
function decodeWith<T>(message: NetlinkMessage, read: (family: TableFamily, attributes: Buffer) => T): T {
  const { header, attributes } = splitNfgenmsg(message);
  return read(familyFromNumber(header.family), attributes);
}

/** Returns all tables. Throws KernelError. */
export function listTables(socket: NetlinkSocket): readonly Table[] {
  const call = request({
    call: "NFT_MSG_GETTABLE",
    object: "tables",
    codec: tableAttributes,
    value: {},
  });
  return socket.dump(call, (message) =>
    decodeWith(message, (found, bytes) => tableFromWire(found, tableAttributes.read(bytes))),
  );
}

/** Returns a table's chains, or an empty list if the table doesn't exist. Throws KernelError. */
export function listChains(socket: NetlinkSocket, name: TableName): readonly Chain[] {
  const call = request({
    call: "NFT_MSG_GETCHAIN",
    family: name.family,
    object: describe("chains of table", name),
    codec: chainAttributes,
    value: { table: name.table },
  });
  // The kernel returns the chains of every table in the family, so filter them here.
  return socket.dump(call, (message) =>
    decodeWith(message, (family, bytes) => {
      const wire = chainAttributes.read(bytes);
      return wire.table === name.table ? chainFromWire(family, wire) : undefined;
    }),
  );
}

/** Returns all chains, skipping any with an unsupported family, hook or type. Throws KernelError. */
export function listAllChains(socket: NetlinkSocket): readonly Chain[] {
  const call = request({ call: "NFT_MSG_GETCHAIN", object: "chains", codec: chainAttributes, value: {} });
  return socket.dump(call, (message) =>
    ifSupported(() =>
      decodeWith(message, (family, bytes) => chainFromWire(family, chainAttributes.read(bytes))),
    ),
  );
}

/**
 * Returns the rules of a table or a single chain, in order. `prefilter` receives each rule's raw attributes
 * and can return false to skip the rule without decoding it. Throws KernelError.
 */
export function listRules(
  socket: NetlinkSocket,
  name: TableName,
  chain?: string,
  prefilter: (attributes: Buffer) => boolean = () => true,
): readonly Rule[] {
  const call = request({
    call: "NFT_MSG_GETRULE",
    family: name.family,
    object: describe("rules of table", name),
    codec: ruleAttributes,
    value: { table: name.table, chain },
  });
  return socket.dump(call, (message) =>
    decodeWith(message, (family, bytes) =>
      prefilter(bytes) ? ruleFromWire(family, ruleAttributes.read(bytes)) : undefined,
    ),
  );
}

/**
 * Returns a table's sets and maps, including anonymous ones. Throws KernelError (ENOENT if the table doesn't
 * exist).
 */
export function listSets(socket: NetlinkSocket, name: TableName): readonly NftSet[] {
  const call = request({
    call: "NFT_MSG_GETSET",
    family: name.family,
    object: describe("sets of table", name),
    codec: setAttributes,
    value: { table: name.table },
  });
  return socket.dump(call, (message) =>
    decodeWith(message, (family, bytes) => setFromWire(family, setAttributes.read(bytes))),
  );
}

/**
 * Returns a set's elements in no particular order. Throws KernelError (ENOENT if the set doesn't exist), or
 * RangeError if the elements don't match `type`.
 */
export function listElements(socket: NetlinkSocket, name: SetName, type: SetType): readonly SetElement[] {
  const call = request({
    call: "NFT_MSG_GETSETELEM",
    family: name.family,
    object: describe("elements of set", name, name.set),
    codec: elementListAttributes,
    value: { table: name.table, set: name.set },
  });
  const found = socket.dump(
    call,
    (message) => {
      const { attributes } = splitNfgenmsg(message);
      return elementListAttributes.read(attributes).elements ?? [];
    },
    // Traffic modifies dynamic sets constantly, so don't expect a consistent dump of one.
    (parts) => type.interval === true || type.dynamic === true || areDistinct(parts.flat()),
  );
  return elementsFromWire(type, found.flat());
}

/**
 * Detects an inconsistent set dump by checking for duplicate keys. If the kernel is resizing the set's hash
 * table, as it does after a bulk insert, a dump can repeat some elements and miss others.
 */
function areDistinct(elements: readonly ElementWire[]): boolean {
  const keys = elements.map(({ key }) => Buffer.from(key?.value ?? []).toString("latin1"));
  return new Set(keys).size === keys.length;
}
