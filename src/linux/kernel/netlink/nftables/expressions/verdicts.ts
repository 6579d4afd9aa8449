import { attribute, nested } from "../../attributes.ts";
import { u8 } from "../../wire.ts";
import { exactly, expressionCodec, type Hex, type Register, register, required, symbol } from "../codecs.ts";
import { data, type Verdict } from "../data.ts";

/** Loads a constant into a register. */
export interface Immediate {
  readonly kind: "immediate";
  readonly into: Register;
  readonly value: Hex;
}

/** Ends the rule with a verdict. */
export interface VerdictExpr {
  readonly kind: "verdict";
  readonly verdict: Verdict;
}

/** Codec for the NFTA_IMMEDIATE_* attributes. */
export const immediateCodec = expressionCodec(
  "immediate",
  exactly({ dreg: attribute(1, register), data: nested(2, data) }),
  (e: Immediate | VerdictExpr) =>
    e.kind === "verdict"
      ? { dreg: "verdict" as const, data: { verdict: e.verdict } }
      : { dreg: e.into, data: { value: e.value } },
  (wire): Immediate | VerdictExpr => {
    const given = required(wire.data, "NFTA_IMMEDIATE_DATA");
    if ("verdict" in given) return { kind: "verdict", verdict: given.verdict };
    return { kind: "immediate", into: required(wire.dreg, "NFTA_IMMEDIATE_DREG"), value: given.value };
  },
);

/** Drops the packet and replies with a TCP reset or ICMP error. "icmpx" picks ICMP or ICMPv6 as needed. */
export interface Reject {
  readonly kind: "reject";
  readonly with: "icmp" | "tcp-reset" | "icmpx";
  /** The ICMP or ICMPv6 code, an enum nft_reject_inet_code value for "icmpx", or 0 for a TCP reset. */
  readonly code: number;
}

/** Codec for the NFTA_REJECT_* attributes. */
export const rejectCodec = expressionCodec(
  "reject",
  exactly({
    type: attribute(1, symbol({ icmp: 0, "tcp-reset": 1, icmpx: 2 })),
    code: attribute(2, u8),
  }),
  (e: Reject) => ({ type: e.with, code: e.code }),
  (wire): Reject => ({
    kind: "reject",
    with: required(wire.type, "NFTA_REJECT_TYPE"),
    code: wire.code ?? 0, // the kernel dumps no code for a TCP reset
  }),
);
