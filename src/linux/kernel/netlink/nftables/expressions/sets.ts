import { compact } from "../../../../../core/index.ts";
import { attribute } from "../../attributes.ts";
import { text, u32be } from "../../wire.ts";
import { exactly, expressionCodec, type Register, register, required } from "../codecs.ts";

/**
 * Matches if a register's value is in a set. For a map, the mapped data is loaded into the `into` register.
 * For a verdict map, `into` is "verdict" and the mapped verdict is applied.
 */
export interface SetLookup {
  readonly kind: "lookup";
  readonly set: string;
  readonly from: Register;
  readonly into?: Register;
  /** Matches if the value is not in the set. */
  readonly inverted?: true;
  /** The set's ID, if it is created in the same batch. This is the only way to refer to an anonymous set. */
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
  (e: SetLookup) => ({
    sreg: e.from,
    dreg: e.into,
    set: e.set,
    setId: e.setId,
    flags: e.inverted ? NFT_LOOKUP_F_INV : undefined,
  }),
  (wire): SetLookup => {
    const inverted = wire.flags === NFT_LOOKUP_F_INV ? (true as const) : undefined;
    return {
      kind: "lookup",
      set: required(wire.set, "NFTA_LOOKUP_SET"),
      from: required(wire.sreg, "NFTA_LOOKUP_SREG"),
      ...compact({ into: wire.dreg, inverted, setId: wire.setId }),
    };
  },
);
