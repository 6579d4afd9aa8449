import { compact } from "../../../../core/index.ts";
import { attribute, attributes } from "../attributes.ts";
import { NLM_F_CREATE, NLM_F_EXCL } from "../message.ts";
import { type Codec, text, u32be } from "../wire.ts";
import { flagBits, flagNames } from "./codecs.ts";
import type { Change, CreateOptions } from "./commit.ts";
import { describe, request, type TableFamily, type TableName } from "./protocol.ts";

/**
 * NFT_TABLE_F_* flags. A dormant table sees no packets. An owned table is deleted when its owner's netlink
 * socket closes, unless `persist` is also set.
 */
const tableFlags = { dormant: 1, owner: 2, persist: 4 } as const;

export type TableFlag = keyof typeof tableFlags;

/** A table's properties, without its contents. */
export interface Table extends TableName {
  readonly flags?: readonly TableFlag[];
}

/** Codec for the NFTA_TABLE_* attributes. */
export const tableAttributes = attributes({
  name: attribute(1, text),
  flags: attribute(2, u32be),
});

type Wire = typeof tableAttributes extends Codec<infer T> ? T : never;

export function tableFromWire(family: TableFamily, wire: Wire): Table {
  const bits = (wire.flags ?? 0) & (tableFlags.dormant | tableFlags.owner | tableFlags.persist);
  const names = flagNames(tableFlags, bits);
  return {
    family,
    table: wire.name ?? "",
    ...compact({ flags: names.length === 0 ? undefined : names }),
  };
}

export function addTable(table: Table, options?: CreateOptions): readonly Change[] {
  return [
    request({
      call: "NFT_MSG_NEWTABLE",
      family: table.family,
      flags: options?.exclusive ? NLM_F_CREATE | NLM_F_EXCL : NLM_F_CREATE,
      object: describe("table", table),
      codec: tableAttributes,
      value: { name: table.table, flags: flagBits(tableFlags, table.flags) },
    }),
  ];
}

/** Builds a change that deletes a table and all of its chains, rules and sets. */
export function deleteTable(name: TableName): readonly Change[] {
  return [
    request({
      call: "NFT_MSG_DELTABLE",
      family: name.family,
      object: describe("table", name),
      codec: tableAttributes,
      value: { name: name.table },
    }),
  ];
}
