import { attribute, attributes } from "../attributes.ts";
import { type NetlinkMessage, splitNfgenmsg } from "../message.ts";
import { text } from "../wire.ts";
import { ifSupported } from "./codecs.ts";
import {
  familyFromNumber,
  type MessageName,
  messageName,
  NFNL_SUBSYS_NFTABLES,
  type TableName,
} from "./protocol.ts";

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
 * Returns the table that an NFNLGRP_NFTABLES message refers to. Returns undefined if there is no table or its
 * family is unknown.
 */
export function notifiedTable(message: NetlinkMessage): TouchedTable | undefined {
  const name = messageName(message.type);
  if (message.type >> 8 !== NFNL_SUBSYS_NFTABLES || name === "NFT_MSG_NEWGEN") return undefined;
  const { header, attributes: rest } = splitNfgenmsg(message);
  const { table } = inTable.read(rest);
  if (table === undefined) return undefined;
  const what = name === undefined ? "other" : (objectKinds[name] ?? "other");
  return ifSupported(() => ({ family: familyFromNumber(header.family), table, what }));
}
