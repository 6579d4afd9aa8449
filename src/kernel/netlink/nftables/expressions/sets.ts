import { compact } from "../../../../core/index.ts";
import { attribute } from "../../attributes.ts";
import { text, u32be } from "../../wire.ts";
import { exactly, expressionCodec, type Register, register, required } from "../codecs.ts";

/**
 * Looks up a register's value in a set, and continues with the rule if the set contains it. With `into` the
 * set is a map, and its data is loaded into that register. If `into` is "verdict", the set is a verdict map
 * and its verdict applies.
 */
export interface Lookup {
  readonly kind: "lookup";
  readonly set: string;
  readonly from: Register;
  readonly into?: Register;
  /** Continue with the rule if the set does not contain the value. */
  readonly inverted?: true;
  /** Id of the set, if the same batch creates it. An anonymous set can be identified only by its id. */
  readonly setId?: number;
}

const NFT_LOOKUP_F_INV = 1;

/** Codec for the NFTA_LOOKUP_* attributes. */
export const lookupCodec = expressionCodec(
  "lookup",
  exactly({
    sreg: attribute(2, register),
    dreg: attribute(3, register),
    set: attribute(1, text),
    setId: attribute(4, u32be),
    flags: attribute(5, u32be),
  }),
  (e: Lookup) => ({
    sreg: e.from,
    dreg: e.into,
    set: e.set,
    setId: e.setId,
    flags: e.inverted ? NFT_LOOKUP_F_INV : undefined,
  }),
  (wire): Lookup => {
    const inverted = wire.flags === NFT_LOOKUP_F_INV ? (true as const) : undefined;
    return {
      kind: "lookup",
      set: required(wire.set, "NFTA_LOOKUP_SET"),
      from: required(wire.sreg, "NFTA_LOOKUP_SREG"),
      ...compact({ into: wire.dreg, inverted, setId: wire.setId }),
    };
  },
);
