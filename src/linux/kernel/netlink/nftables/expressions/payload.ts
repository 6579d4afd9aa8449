import { compact } from "../../../../../core/index.ts";
import { attribute } from "../../attributes.ts";
import { u8, u32be } from "../../wire.ts";
import {
  exactly,
  expressionCodec,
  nonDefault,
  type Register,
  register,
  required,
  symbol,
} from "../codecs.ts";

/** Values of enum nft_payload_bases. */
export const payloadBases = { link: 0, network: 1, transport: 2, inner: 3, tunnel: 4 } as const;

/** The header that a payload offset is relative to. */
export type PayloadBase = keyof typeof payloadBases;

/** Loads packet data into a register. Offset and length are in bytes. */
export interface PayloadLoad {
  readonly kind: "payload";
  readonly base: PayloadBase;
  readonly offset: number;
  readonly length: number;
  readonly into: Register;
}

/** Overwrites packet data from a register. Offset and length are in bytes. */
export interface PayloadSet {
  readonly kind: "payload-set";
  readonly base: PayloadBase;
  readonly offset: number;
  readonly length: number;
  readonly from: Register;
  /** The checksum to update, at a byte offset from `base`. */
  readonly checksum?: { readonly type: "inet" | "sctp"; readonly offset: number };
  /** Also updates the transport checksum. Set this for fields that are part of the pseudo-header. */
  readonly pseudoHeader?: true;
}

const checksumTypes = { none: 0, inet: 1, sctp: 2 } as const;
const NFT_PAYLOAD_L4CSUM_PSEUDOHDR = 1;

const layout = exactly({
  dreg: attribute(1, register),
  base: attribute(2, symbol(payloadBases)),
  offset: attribute(3, u32be),
  length: attribute(4, u32be),
  sreg: attribute(5, register),
  checksumType: attribute(6, symbol(checksumTypes)),
  checksumOffset: attribute(7, u32be),
  checksumFlags: attribute(8, u32be),
});

/** Codec for the NFTA_PAYLOAD_* attributes. */
export const payloadCodec = expressionCodec(
  "payload",
  layout,
  (e: PayloadLoad | PayloadSet) => {
    const field = { base: e.base, offset: e.offset, length: e.length };
    if (e.kind === "payload") return { ...field, dreg: e.into };
    return {
      ...field,
      sreg: e.from,
      checksumType: e.checksum?.type,
      checksumOffset: e.checksum?.offset,
      checksumFlags: e.pseudoHeader ? NFT_PAYLOAD_L4CSUM_PSEUDOHDR : undefined,
    };
  },
  (wire): PayloadLoad | PayloadSet => {
    const field = {
      base: required(wire.base, "NFTA_PAYLOAD_BASE"),
      offset: required(wire.offset, "NFTA_PAYLOAD_OFFSET"),
      length: required(wire.length, "NFTA_PAYLOAD_LEN"),
    };
    if (wire.sreg === undefined)
      return { kind: "payload", ...field, into: required(wire.dreg, "NFTA_PAYLOAD_DREG") };
    // The kernel reports type 0 and offset 0 if the expression doesn't update a checksum.
    const { checksumType: type = "none", checksumOffset: offset = 0 } = wire;
    const checksum = type === "none" ? undefined : { type, offset };
    const pseudoHeader = wire.checksumFlags === NFT_PAYLOAD_L4CSUM_PSEUDOHDR ? (true as const) : undefined;
    return { kind: "payload-set", ...field, from: wire.sreg, ...compact({ checksum, pseudoHeader }) };
  },
);

/** Extension header and option types (enum nft_exthdr_op). */
const headers = { ipv6: 0, tcpopt: 1, ipv4: 2, sctp: 3, dccp: 4 } as const;

/** A byte range within an IPv6 extension header, an SCTP chunk, or a TCP, IPv4 or DCCP option. */
interface HeaderField {
  readonly of: keyof typeof headers;
  /** Header or option type, such as 2 for the TCP MSS option. */
  readonly type: number;
  readonly offset: number;
  readonly length: number;
}

/** Loads data from an extension header or option. With `present`, only tests whether it exists. */
export interface ExtensionHeaderLoad extends HeaderField {
  readonly kind: "exthdr";
  readonly present?: true;
  readonly into: Register;
}

/** Overwrites data in an extension header or option. */
export interface ExtensionHeaderSet extends HeaderField {
  readonly kind: "exthdr-set";
  readonly from: Register;
}

const NFT_EXTHDR_F_PRESENT = 1;

/** Codec for the NFTA_EXTHDR_* attributes. */
export const extensionHeaderCodec = expressionCodec(
  "exthdr",
  exactly({
    dreg: attribute(1, register),
    type: attribute(2, u8),
    offset: attribute(3, u32be),
    length: attribute(4, u32be),
    flags: attribute(5, u32be),
    of: attribute(6, symbol(headers)),
    sreg: attribute(7, register),
  }),
  (e: ExtensionHeaderLoad | ExtensionHeaderSet) => {
    const field = { type: e.type, offset: e.offset, length: e.length, of: e.of };
    if (e.kind === "exthdr-set") return { ...field, sreg: e.from };
    return { ...field, dreg: e.into, flags: e.present ? NFT_EXTHDR_F_PRESENT : undefined };
  },
  (wire): ExtensionHeaderLoad | ExtensionHeaderSet => {
    const field = {
      of: wire.of ?? "ipv6",
      type: required(wire.type, "NFTA_EXTHDR_TYPE"),
      offset: required(wire.offset, "NFTA_EXTHDR_OFFSET"),
      length: required(wire.length, "NFTA_EXTHDR_LEN"),
    };
    if (wire.sreg !== undefined) return { kind: "exthdr-set", ...field, from: wire.sreg };
    const present = nonDefault(wire.flags, 0) === undefined ? undefined : (true as const);
    return {
      kind: "exthdr",
      ...field,
      ...compact({ present }),
      into: required(wire.dreg, "NFTA_EXTHDR_DREG"),
    };
  },
);
