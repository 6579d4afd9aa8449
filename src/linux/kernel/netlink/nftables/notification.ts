import { attribute, attributes } from "../attributes.ts";
import { type NetlinkMessage, splitNfgenmsg } from "../message.ts";
import { text } from "../wire.ts";
import { type Chain, chainAttributes, chainFromWire } from "./chain.ts";
import { type ElementWire, elementListAttributes, elementsFromWire, type SetElement } from "./element.ts";
import { type Generation, generationAttributes, generationFromWire } from "./generation.ts";
import {
  familyFromNumber,
  type MessageName,
  messageName,
  NFNL_SUBSYS_NFTABLES,
  type TableFamily,
  type TableName,
} from "./protocol.ts";
import { type Rule, ruleAttributes, ruleFromWire } from "./rule.ts";
import { type NftSet, type SetName, type SetType, setAttributes, setFromWire } from "./set.ts";
import { type Table, tableAttributes, tableFromWire } from "./table.ts";

/** A ruleset change notification (NFNLGRP_NFTABLES). Each transaction ends with a "generation" event. */
export type Notification =
  | { readonly event: "new-table" | "delete-table"; readonly table: Table }
  | { readonly event: "new-chain" | "delete-chain"; readonly chain: Chain }
  | { readonly event: "new-rule" | "delete-rule"; readonly rule: Rule }
  | { readonly event: "new-set" | "delete-set"; readonly set: NftSet }
  | {
      readonly event: "new-elements" | "delete-elements";
      readonly set: SetName;
      /** Decodes the elements. The caller supplies the set type, which the notification doesn't include. */
      readonly elements: (type: SetType) => readonly SetElement[];
    }
  | { readonly event: "generation"; readonly generation: Generation };

type Decoder = (family: TableFamily, attributes: Buffer) => Notification;

const table = (event: "new-table" | "delete-table"): Decoder => {
  return (family, bytes) => ({ event, table: tableFromWire(family, tableAttributes.read(bytes)) });
};
const chain = (event: "new-chain" | "delete-chain"): Decoder => {
  return (family, bytes) => ({ event, chain: chainFromWire(family, chainAttributes.read(bytes)) });
};
const rule = (event: "new-rule" | "delete-rule"): Decoder => {
  return (family, bytes) => ({ event, rule: ruleFromWire(family, ruleAttributes.read(bytes)) });
};
const set = (event: "new-set" | "delete-set"): Decoder => {
  return (family, bytes) => ({ event, set: setFromWire(family, setAttributes.read(bytes)) });
};
const elements = (event: "new-elements" | "delete-elements"): Decoder => {
  return (family, bytes) => {
    const wire = elementListAttributes.read(bytes);
    const found: readonly ElementWire[] = wire.elements ?? [];
    const name = { family, table: wire.table ?? "", set: wire.set ?? "" };
    return { event, set: name, elements: (type) => elementsFromWire(type, found) };
  };
};

const decoders: Readonly<Partial<Record<MessageName, Decoder>>> = {
  NFT_MSG_NEWTABLE: table("new-table"),
  NFT_MSG_DELTABLE: table("delete-table"),
  NFT_MSG_NEWCHAIN: chain("new-chain"),
  NFT_MSG_DELCHAIN: chain("delete-chain"),
  NFT_MSG_NEWRULE: rule("new-rule"),
  NFT_MSG_DELRULE: rule("delete-rule"),
  NFT_MSG_NEWSET: set("new-set"),
  NFT_MSG_DELSET: set("delete-set"),
  NFT_MSG_NEWSETELEM: elements("new-elements"),
  NFT_MSG_DELSETELEM: elements("delete-elements"),
};

/**
 * Decodes an NFNLGRP_NFTABLES message. Returns undefined for unsupported messages: stateful objects,
 * flowtables, traces, and chains with an unknown family or hook.
 */
export function decodeNotification(message: NetlinkMessage): Notification | undefined {
  const name = messageName(message.type);
  if (name === undefined) return undefined;
  const { header, attributes } = splitNfgenmsg(message);
  try {
    if (name === "NFT_MSG_NEWGEN")
      return { event: "generation", generation: generationFromWire(generationAttributes.read(attributes)) };
    return decoders[name]?.(familyFromNumber(header.family), attributes);
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

/** The table that a notification refers to, and the kind of object that changed. */
export interface TouchedTable extends TableName {
  readonly what: "table" | "chain" | "rule" | "set" | "elements" | "other";
}

const objectKinds: Readonly<Partial<Record<MessageName, TouchedTable["what"]>>> = {
  NFT_MSG_NEWTABLE: "table",
  NFT_MSG_DELTABLE: "table",
  NFT_MSG_NEWCHAIN: "chain",
  NFT_MSG_DELCHAIN: "chain",
  NFT_MSG_NEWRULE: "rule",
  NFT_MSG_DELRULE: "rule",
  NFT_MSG_NEWSET: "set",
  NFT_MSG_DELSET: "set",
  NFT_MSG_NEWSETELEM: "elements",
  NFT_MSG_DELSETELEM: "elements",
};

/** Codec for the table's name: attribute 1 of every nftables message except NFT_MSG_NEWGEN. */
const inTable = attributes({ table: attribute(1, text) });

/**
 * Returns the table that an NFNLGRP_NFTABLES message refers to, which is cheaper than a full
 * {@link decodeNotification}. Returns undefined if there is no table or its family is unknown.
 */
export function notifiedTable(message: NetlinkMessage): TouchedTable | undefined {
  const name = messageName(message.type);
  if (message.type >> 8 !== NFNL_SUBSYS_NFTABLES || name === "NFT_MSG_NEWGEN") return undefined;
  const { header, attributes: rest } = splitNfgenmsg(message);
  const { table } = inTable.read(rest);
  if (table === undefined) return undefined;
  const what = name === undefined ? "other" : (objectKinds[name] ?? "other");
  try {
    return { family: familyFromNumber(header.family), table, what };
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
