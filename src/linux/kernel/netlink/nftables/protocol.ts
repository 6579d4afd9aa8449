import { attributes } from "../attributes.ts";
import { type NetlinkRequest, NLM_F_REQUEST, withNfgenmsg } from "../message.ts";
import type { Codec } from "../wire.ts";

/** A table's address family as named by nft. Maps to NFPROTO_* in include/uapi/linux/netfilter.h. */
export type TableFamily = "inet" | "ip" | "arp" | "netdev" | "bridge" | "ip6";

const numbers: Readonly<Record<TableFamily, number>> = {
  inet: 1,
  ip: 2,
  arp: 3,
  netdev: 5,
  bridge: 7,
  ip6: 10,
};

/** Converts an NFPROTO_* value to a family. Throws RangeError if it isn't a valid table family. */
export function familyFromNumber(number: number): TableFamily {
  for (const family of Object.keys(numbers) as TableFamily[]) // Object.keys returns string[]
    if (numbers[family] === number) return family;
  throw new RangeError(`unknown table family ${number}`);
}

/** The nfnetlink subsystem ID for nftables, from include/uapi/linux/netfilter/nfnetlink.h. */
export const NFNL_SUBSYS_NFTABLES = 10;
const NFNL_MSG_BATCH_BEGIN = 16;
const NFNL_MSG_BATCH_END = 17;

/** Multicast group for nftables change notifications. */
export const NFNLGRP_NFTABLES = 7;

/** Values of enum nf_tables_msg_types. */
export const messageTypes = {
  NFT_MSG_NEWTABLE: 0,
  NFT_MSG_GETTABLE: 1,
  NFT_MSG_DELTABLE: 2,
  NFT_MSG_NEWCHAIN: 3,
  NFT_MSG_GETCHAIN: 4,
  NFT_MSG_DELCHAIN: 5,
  NFT_MSG_NEWRULE: 6,
  NFT_MSG_GETRULE: 7,
  NFT_MSG_DELRULE: 8,
  NFT_MSG_NEWSET: 9,
  NFT_MSG_GETSET: 10,
  NFT_MSG_DELSET: 11,
  NFT_MSG_NEWSETELEM: 12,
  NFT_MSG_GETSETELEM: 13,
  NFT_MSG_DELSETELEM: 14,
  NFT_MSG_NEWGEN: 15,
  NFT_MSG_GETGEN: 16,
  NFT_MSG_NEWOBJ: 18,
  NFT_MSG_GETOBJ: 19,
} as const;

export type MessageName = keyof typeof messageTypes;

const namesByType = new Map<number, MessageName>(
  // Object.keys returns string[]; the keys are MessageNames.
  (Object.keys(messageTypes) as MessageName[]).map((name) => [messageTypes[name], name]),
);

/** Returns the nlmsghdr type of a message. */
export function messageType(name: MessageName): number {
  return (NFNL_SUBSYS_NFTABLES << 8) | messageTypes[name];
}

/** Maps an nlmsghdr type to its name in {@link messageTypes}, or undefined for any other message. */
export function messageName(type: number): MessageName | undefined {
  if (type >> 8 !== NFNL_SUBSYS_NFTABLES) return undefined;
  return namesByType.get(type & 0xff);
}

export interface TableName {
  readonly family: TableFamily;
  readonly table: string;
}

/** Formats an object's name for error messages, such as `chain inet weft forward`. */
export function describe(what: string, { family, table }: TableName, ...rest: readonly string[]): string {
  return [what, family, table, ...rest].join(" ");
}

export interface RequestInit<T> {
  readonly call: MessageName;
  /** Defaults to NFPROTO_UNSPEC. */
  readonly family?: TableFamily | undefined;
  readonly flags?: number;
  /** The target object for error messages, such as `chain inet weft forward`. */
  readonly object: string;
  readonly codec: Codec<T>;
  readonly value: T;
}

export function request<T>(init: RequestInit<T>): NetlinkRequest {
  const family = init.family === undefined ? 0 : numbers[init.family];
  return {
    type: messageType(init.call),
    flags: init.flags ?? 0,
    call: init.call,
    object: init.object,
    body: withNfgenmsg(family, 0, init.codec, init.value),
  };
}

/** Builds a batch begin or end message. */
export function batchMarker(which: "begin" | "end", object: string): NetlinkRequest {
  const begins = which === "begin";
  return {
    type: begins ? NFNL_MSG_BATCH_BEGIN : NFNL_MSG_BATCH_END,
    flags: NLM_F_REQUEST,
    call: begins ? "NFNL_MSG_BATCH_BEGIN" : "NFNL_MSG_BATCH_END",
    object,
    body: withNfgenmsg(0, NFNL_SUBSYS_NFTABLES, attributes({}), {}),
  };
}
