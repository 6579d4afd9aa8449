import { attribute, nested } from "../../attributes.ts";
import { exactly, expressionCodec, type Hex, type Register, register, required, symbol } from "../codecs.ts";
import { dataValue } from "../data.ts";

/** Values of enum nft_cmp_ops. */
const comparisons = { "==": 0, "!=": 1, "<": 2, "<=": 3, ">": 4, ">=": 5 } as const;
/** Values of enum nft_range_ops. */
const rangeTests = { "==": 0, "!=": 1 } as const;

export type Comparison = keyof typeof comparisons;

/**
 * Matches if the comparison between the register and `value` is true. The kernel uses memcmp, so ordering
 * operators such as "<" require integers in network byte order.
 */
export interface Compare {
  readonly kind: "cmp";
  readonly from: Register;
  readonly op: Comparison;
  readonly value: Hex;
}

/** Matches if the register is within [`low`, `high`], or outside that range if `op` is "!=". */
export interface Range {
  readonly kind: "range";
  readonly from: Register;
  readonly op: keyof typeof rangeTests;
  readonly low: Hex;
  readonly high: Hex;
}

/** Codec for the NFTA_CMP_* attributes. */
export const compareCodec = expressionCodec(
  "cmp",
  exactly({
    sreg: attribute(1, register),
    op: attribute(2, symbol(comparisons)),
    data: nested(3, dataValue),
  }),
  (e: Compare) => ({ sreg: e.from, op: e.op, data: e.value }),
  (wire): Compare => ({
    kind: "cmp",
    from: required(wire.sreg, "NFTA_CMP_SREG"),
    op: required(wire.op, "NFTA_CMP_OP"),
    value: required(wire.data, "NFTA_CMP_DATA"),
  }),
);

/** Codec for the NFTA_RANGE_* attributes. */
export const rangeCodec = expressionCodec(
  "range",
  exactly({
    sreg: attribute(1, register),
    op: attribute(2, symbol(rangeTests)),
    low: nested(3, dataValue),
    high: nested(4, dataValue),
  }),
  (e: Range) => ({ sreg: e.from, op: e.op, low: e.low, high: e.high }),
  (wire): Range => ({
    kind: "range",
    from: required(wire.sreg, "NFTA_RANGE_SREG"),
    op: required(wire.op, "NFTA_RANGE_OP"),
    low: required(wire.low, "NFTA_RANGE_FROM_DATA"),
    high: required(wire.high, "NFTA_RANGE_TO_DATA"),
  }),
);
