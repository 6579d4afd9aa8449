import { compact } from "../../../../../core/index.ts";
import { attribute, nested } from "../../attributes.ts";
import { u32be } from "../../wire.ts";
import {
  exactly,
  expressionCodec,
  type Hex,
  nonDefault,
  type Register,
  register,
  required,
  symbol,
} from "../codecs.ts";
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

/** A bit shift of register `from`. The shift amount, `by`, is a 32-bit integer in host byte order. */
export interface Shift {
  readonly kind: "shift";
  readonly direction: "left" | "right";
  readonly from: Register;
  readonly into: Register;
  readonly length: number;
  readonly by: Hex;
}

/** Values of enum nft_bitwise_ops. */
const bitwiseOperations = { mask: 0, left: 1, right: 2 } as const;

const bitwiseAttributes = exactly({
  sreg: attribute(1, register),
  dreg: attribute(2, register),
  op: attribute(6, symbol(bitwiseOperations)),
  length: attribute(3, u32be),
  mask: nested(4, dataValue),
  xor: nested(5, dataValue),
  data: nested(7, dataValue),
});

/** Codec for the NFTA_BITWISE_* attributes. */
export const bitwiseCodec = expressionCodec(
  "bitwise",
  bitwiseAttributes,
  (e: Mask | Shift) => {
    const operands = { sreg: e.from, dreg: e.into, length: e.length };
    if (e.kind === "mask") return { ...operands, op: "mask" as const, mask: e.mask, xor: e.xor };
    return { ...operands, op: e.direction, data: e.by };
  },
  (wire): Mask | Shift => {
    const operands = {
      from: required(wire.sreg, "NFTA_BITWISE_SREG"),
      into: required(wire.dreg, "NFTA_BITWISE_DREG"),
      length: required(wire.length, "NFTA_BITWISE_LEN"),
    };
    const op = wire.op ?? "mask"; // kernels before 5.6 only support mask and omit the op
    if (op !== "mask")
      return { kind: "shift", direction: op, ...operands, by: required(wire.data, "NFTA_BITWISE_DATA") };
    const mask = required(wire.mask, "NFTA_BITWISE_MASK");
    return { kind: "mask", ...operands, mask, xor: required(wire.xor, "NFTA_BITWISE_XOR") };
  },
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

/** Generates a sequential or random number in [`offset`, `offset + modulus`) for each packet. */
export interface Numgen {
  readonly kind: "numgen";
  readonly mode: "inc" | "random";
  readonly modulus: number;
  /** Defaults to 0. */
  readonly offset?: number;
  readonly into: Register;
}

/** Hashes `length` bytes to a number from `offset` to `offset + modulus - 1`. */
export interface JenkinsHash {
  readonly kind: "jhash";
  readonly from: Register;
  readonly length: number;
  readonly modulus: number;
  /** If omitted, the kernel picks a random seed. 0 is a valid seed. */
  readonly seed?: number;
  readonly offset?: number;
  readonly into: Register;
}

/** Computes a flow hash that is the same in both directions. */
export interface SymmetricHash {
  readonly kind: "symhash";
  readonly modulus: number;
  readonly offset?: number;
  readonly into: Register;
}

/** Codec for the NFTA_NG_* attributes. */
export const numgenCodec = expressionCodec(
  "numgen",
  exactly({
    dreg: attribute(1, register),
    modulus: attribute(2, u32be),
    type: attribute(3, symbol({ inc: 0, random: 1 })),
    offset: attribute(4, u32be),
  }),
  (e: Numgen) => ({ dreg: e.into, modulus: e.modulus, type: e.mode, offset: e.offset }),
  (wire): Numgen => ({
    kind: "numgen",
    mode: required(wire.type, "NFTA_NG_TYPE"),
    modulus: required(wire.modulus, "NFTA_NG_MODULUS"),
    into: required(wire.dreg, "NFTA_NG_DREG"),
    ...compact({ offset: nonDefault(wire.offset, 0) }),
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
    offset: attribute(6, u32be),
    type: attribute(7, symbol({ jhash: 0, symhash: 1 })),
  }),
  (e: JenkinsHash | SymmetricHash) => {
    const common = { dreg: e.into, modulus: e.modulus, offset: e.offset, type: e.kind };
    if (e.kind === "symhash") return common;
    return { ...common, sreg: e.from, length: e.length, seed: e.seed };
  },
  (wire): JenkinsHash | SymmetricHash => {
    const common = {
      modulus: required(wire.modulus, "NFTA_HASH_MODULUS"),
      into: required(wire.dreg, "NFTA_HASH_DREG"),
      ...compact({ offset: nonDefault(wire.offset, 0) }),
    };
    if (wire.type === "symhash") return { kind: "symhash", ...common };
    return {
      kind: "jhash",
      from: required(wire.sreg, "NFTA_HASH_SREG"),
      length: required(wire.length, "NFTA_HASH_LEN"),
      ...common,
      ...compact({ seed: wire.seed }),
    };
  },
);
