import { compact } from "../../../../core/index.ts";
import { attribute, attributes } from "../attributes.ts";
import { bytes, type Codec, text, u32be, u64be } from "../wire.ts";
import { flagBits, flagNames } from "./codecs.ts";
import { type Change, type CreateOptions, createFlags, type DeleteOptions } from "./commit.ts";
import { describe, request, type TableFamily, type TableName } from "./protocol.ts";
import { commentOf, commentUserdata } from "./userdata.ts";

/**
 * NFT_TABLE_F_* flags. A dormant table sees no packets. An owned table is deleted when its owner's netlink
 * socket closes, unless `persist` is also set.
 */
const tableFlags = { dormant: 1, owner: 2, persist: 4 } as const;

export type TableFlag = keyof typeof tableFlags;

/** A table as the kernel reports it. */
export interface Table extends TableName {
  readonly handle: bigint;
  /** Number of chains, sets and other objects in the table. */
  readonly use: number;
  readonly flags?: readonly TableFlag[];
  readonly comment?: string;
}

/** Codec for the NFTA_TABLE_* attributes. */
export const tableAttributes = attributes({
  name: attribute(1, text),
  flags: attribute(2, u32be),
  use: attribute(3, u32be),
  handle: attribute(4, u64be),
  userdata: attribute(6, bytes),
  owner: attribute(7, u32be),
});

type Wire = typeof tableAttributes extends Codec<infer T> ? T : never;

export function tableFromWire(family: TableFamily, wire: Wire): Table {
  const bits = (wire.flags ?? 0) & (tableFlags.dormant | tableFlags.owner | tableFlags.persist);
  const names = flagNames(tableFlags, bits);
  return {
    family,
    table: wire.name ?? "",
    handle: wire.handle ?? 0n,
    use: wire.use ?? 0,
    ...compact({ flags: names.length === 0 ? undefined : names, comment: commentOf(wire.userdata) }),
  };
}

export interface NewTable extends TableName {
  readonly flags?: readonly TableFlag[];
  readonly comment?: string;
}

export function addTable(table: NewTable, options?: CreateOptions): readonly Change[] {
  return [
    request({
      call: "NFT_MSG_NEWTABLE",
      family: table.family,
      flags: createFlags(options),
      object: describe("table", table),
      codec: tableAttributes,
      value: {
        name: table.table,
        flags: flagBits(tableFlags, table.flags),
        userdata: commentUserdata(table.comment),
      },
    }),
  ];
}

/** Builds a change that deletes a table and all of its chains, rules and sets. */
export function deleteTable(name: TableName, options?: DeleteOptions): readonly Change[] {
  return [
    request({
      call: options?.ifExists ? "NFT_MSG_DESTROYTABLE" : "NFT_MSG_DELTABLE",
      family: name.family,
      object: describe("table", name),
      codec: tableAttributes,
      value: { name: name.table },
    }),
  ];
}
