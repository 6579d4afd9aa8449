import { attribute, nested } from "../attributes.ts";
import { type Codec, text, u32be } from "../wire.ts";
import { exactly, type Hex, hex, required } from "./codecs.ts";

/** An nftables verdict: what to do with a packet, or which chain to evaluate next. */
export type Verdict =
  | { readonly verdict: "accept" | "drop" | "continue" | "break" | "return" }
  | { readonly verdict: "jump" | "goto"; readonly chain: string }
  /** Sends the packet to the given userspace queue. */
  | { readonly verdict: "queue"; readonly queue: number };

/** Verdict codes from include/uapi/linux/netfilter.h and enum nft_verdicts. */
const plain = { drop: 0, accept: 1, continue: -1, break: -2, return: -5 } as const;
const toChain = { jump: -3, goto: -4 } as const;
const NF_QUEUE = 3;
const NF_VERDICT_QBITS = 16;

const verdictAttributes = exactly({ code: attribute(1, u32be), chain: attribute(2, text) });

/** Codec for the NFTA_VERDICT_* attributes. Reading throws RangeError for an unknown verdict. */
export const verdictCodec: Codec<Verdict> = {
  write(writer, value) {
    switch (value.verdict) {
      case "jump":
      case "goto":
        return verdictAttributes.write(writer, { code: toChain[value.verdict] >>> 0, chain: value.chain });
      case "queue":
        return verdictAttributes.write(writer, {
          code: ((value.queue << NF_VERDICT_QBITS) | NF_QUEUE) >>> 0,
        });
      default:
        return verdictAttributes.write(writer, { code: plain[value.verdict] >>> 0 });
    }
  },
  read(bytes) {
    const { code: unsigned, chain } = verdictAttributes.read(bytes);
    const code = required(unsigned, "NFTA_VERDICT_CODE") | 0;
    for (const verdict of ["jump", "goto"] as const)
      if (toChain[verdict] === code) return { verdict, chain: required(chain, "NFTA_VERDICT_CHAIN") };
    for (const verdict of ["accept", "drop", "continue", "break", "return"] as const)
      if (plain[verdict] === code) return { verdict };
    if (code > 0 && (code & 0xff) === NF_QUEUE) return { verdict: "queue", queue: code >>> NF_VERDICT_QBITS };
    throw new RangeError(`unknown verdict ${code}`);
  },
};

/** A constant in a rule or set element: either raw register bytes or a verdict. */
export type Data = { readonly value: Hex } | { readonly verdict: Verdict };

const dataAttributes = exactly({ value: attribute(1, hex), verdict: nested(2, verdictCodec) });

/** Codec for the NFTA_DATA_* attributes. Throws RangeError unless they hold bytes or a known verdict. */
export const data: Codec<Data> = {
  write: (writer, value) => dataAttributes.write(writer, value),
  read(bytes) {
    const { value, verdict } = dataAttributes.read(bytes);
    if (value !== undefined) return { value };
    if (verdict !== undefined) return { verdict };
    throw new RangeError("the data has no value");
  },
};

/** Codec for NFTA_DATA_* attributes that must hold bytes, such as a mask. Verdicts throw RangeError. */
export const dataValue: Codec<Hex> = {
  write: (writer, value) => dataAttributes.write(writer, { value }),
  read(bytes) {
    const { value } = dataAttributes.read(bytes);
    if (value === undefined) throw new RangeError("the data is a verdict, not a value");
    return value;
  },
};
