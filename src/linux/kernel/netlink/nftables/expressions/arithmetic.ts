import { compact } from "../../../../../core/index.ts";
import { attribute, nested } from "../../attributes.ts";
import { u32be } from "../../wire.ts";
import { exactly, expressionCodec, type Hex, type Register, register, required, symbol } from "../codecs.ts";
import { dataValue } from "../data.ts";

/** Computes into = (from & mask) ^ xor. `length` is the operand size in bytes. */
export interface Mask {
  readonly kind: "mask";
  readonly from: Register;
  readonly into: Register;
  readonly length: number;
  readonly mask: Hex;
  readonly xor: Hex;
}

/** Codec for the NFTA_BITWISE_* attributes. Shifts and other operations are left undecoded. */
export const bitwiseCodec = expressionCodec(
  "bitwise",
  exactly({
    sreg: attribute(1, register),
    dreg: attribute(2, register),
    op: attribute(6, symbol({ mask: 0 })),
    length: attribute(3, u32be),
    mask: nested(4, dataValue),
    xor: nested(5, dataValue),
  }),
  (e: Mask) => ({ ...e, sreg: e.from, dreg: e.into, op: e.kind }),
  (wire): Mask => ({
    kind: "mask",
    from: required(wire.sreg, "NFTA_BITWISE_SREG"),
    into: required(wire.dreg, "NFTA_BITWISE_DREG"),
    length: required(wire.length, "NFTA_BITWISE_LEN"),
    mask: required(wire.mask, "NFTA_BITWISE_MASK"),
    xor: required(wire.xor, "NFTA_BITWISE_XOR"),
  }),
);

/** Converts integers between host and network byte order. `size` is bytes per integer. */
export interface ByteOrder {
  readonly kind: "byteorder";
  readonly to: "host" | "network";
  readonly from: Register;
  readonly into: Register;
  readonly length: number;
  readonly size: number;
}

/** Values of enum nft_byteorder_ops. */
const byteOrders = { host: 0, network: 1 } as const;

/** Codec for the NFTA_BYTEORDER_* attributes. */
export const byteOrderCodec = expressionCodec(
  "byteorder",
  exactly({
    sreg: attribute(1, register),
    dreg: attribute(2, register),
    op: attribute(3, symbol(byteOrders)),
    length: attribute(4, u32be),
    size: attribute(5, u32be),
  }),
  (e: ByteOrder) => ({ sreg: e.from, dreg: e.into, op: e.to, length: e.length, size: e.size }),
  (wire): ByteOrder => ({
    kind: "byteorder",
    to: required(wire.op, "NFTA_BYTEORDER_OP"),
    from: required(wire.sreg, "NFTA_BYTEORDER_SREG"),
    into: required(wire.dreg, "NFTA_BYTEORDER_DREG"),
    length: required(wire.length, "NFTA_BYTEORDER_LEN"),
    size: required(wire.size, "NFTA_BYTEORDER_SIZE"),
  }),
);

/** Generates a sequential or random number in [0, `modulus`) for each packet. */
export interface Numgen {
  readonly kind: "numgen";
  readonly mode: "inc" | "random";
  readonly modulus: number;
  readonly into: Register;
}

/** Hashes `length` bytes to a number in [0, `modulus`). */
export interface JenkinsHash {
  readonly kind: "jhash";
  readonly from: Register;
  readonly length: number;
  readonly modulus: number;
  /** If omitted, the kernel picks a random seed. 0 is a valid seed. */
  readonly seed?: number;
  readonly into: Register;
}

/** Codec for the NFTA_NG_* attributes. */
export const numgenCodec = expressionCodec(
  "numgen",
  exactly({
    dreg: attribute(1, register),
    modulus: attribute(2, u32be),
    type: attribute(3, symbol({ inc: 0, random: 1 })),
    offset: attribute(4, symbol({ none: 0 })),
  }),
  (e: Numgen) => ({ dreg: e.into, modulus: e.modulus, type: e.mode }),
  (wire): Numgen => ({
    kind: "numgen",
    mode: required(wire.type, "NFTA_NG_TYPE"),
    modulus: required(wire.modulus, "NFTA_NG_MODULUS"),
    into: required(wire.dreg, "NFTA_NG_DREG"),
  }),
);

/** Codec for the NFTA_HASH_* attributes. */
export const hashCodec = expressionCodec(
  "hash",
  exactly({
    sreg: attribute(1, register),
    dreg: attribute(2, register),
    length: attribute(3, u32be),
    modulus: attribute(4, u32be),
    seed: attribute(5, u32be),
    offset: attribute(6, symbol({ none: 0 })),
    type: attribute(7, symbol({ jhash: 0 })),
  }),
  (e: JenkinsHash) => ({ ...e, sreg: e.from, dreg: e.into, type: e.kind }),
  (wire): JenkinsHash => ({
    kind: "jhash",
    from: required(wire.sreg, "NFTA_HASH_SREG"),
    length: required(wire.length, "NFTA_HASH_LEN"),
    modulus: required(wire.modulus, "NFTA_HASH_MODULUS"),
    into: required(wire.dreg, "NFTA_HASH_DREG"),
    ...compact({ seed: wire.seed }),
  }),
);
