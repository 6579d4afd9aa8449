import { compact } from "../../../../../core/index.ts";
import { attribute } from "../../attributes.ts";
import { text, u8 } from "../../wire.ts";
import { exactly, expressionCodec, type Register, register, required, symbol } from "../codecs.ts";
import { NFT_OBJECT_CT_TIMEOUT } from "../ct-timeout.ts";

/** Conntrack fields, keyed by nft name (enum nft_ct_keys). */
export const ctKeys = {
  state: 0,
  direction: 1,
  status: 2,
  mark: 3,
  secmark: 4,
  expiration: 5,
  helper: 6,
  l3proto: 7,
  saddr: 8,
  daddr: 9,
  protocol: 10,
  "proto-src": 11,
  "proto-dst": 12,
  label: 13,
  packets: 14,
  bytes: 15,
  avgpkt: 16,
  zone: 17,
  event: 18,
  "ip saddr": 19,
  "ip daddr": 20,
  "ip6 saddr": 21,
  "ip6 daddr": 22,
  id: 23,
} as const;

/** A field of the packet's conntrack entry. */
export type CtKey = keyof typeof ctKeys;
/** "original" is the direction of a connection's first packet, and "reply" is the reverse. */
export type CtDirection = "original" | "reply";

/**
 * Loads a field from the packet's conntrack entry. Some fields, such as addresses, have a separate value for
 * each direction.
 */
export interface CtLoad {
  readonly kind: "ct";
  readonly key: CtKey;
  readonly into: Register;
  readonly direction?: CtDirection;
}

/** Sets the mark, zone, label or event mask of the packet's conntrack entry. */
export interface CtSet {
  readonly kind: "ct-set";
  readonly key: CtKey;
  readonly from: Register;
  readonly direction?: CtDirection;
}

const directions: readonly CtDirection[] = ["original", "reply"];

/** Codec for the NFTA_CT_* attributes. */
export const conntrackCodec = expressionCodec(
  "ct",
  exactly({
    key: attribute(2, symbol(ctKeys)),
    dreg: attribute(1, register),
    direction: attribute(3, u8),
    sreg: attribute(4, register),
  }),
  (e: CtLoad | CtSet) => ({
    key: e.key,
    ...(e.kind === "ct" ? { dreg: e.into } : { sreg: e.from }),
    direction: e.direction === undefined ? undefined : directions.indexOf(e.direction),
  }),
  (wire): CtLoad | CtSet => {
    const key = required(wire.key, "NFTA_CT_KEY");
    const rest = compact({
      direction: wire.direction === undefined ? undefined : directionOf(wire.direction),
    });
    if (wire.sreg !== undefined) return { kind: "ct-set", key, from: wire.sreg, ...rest };
    return { kind: "ct", key, into: required(wire.dreg, "NFTA_CT_DREG"), ...rest };
  },
);

function directionOf(number: number): CtDirection {
  const direction = directions[number];
  if (direction === undefined) throw new RangeError(`unknown direction ${number}`);
  return direction;
}

/** Gives a new connection the timeouts of a `ct timeout` object. */
export interface CtTimeout {
  readonly kind: "ct-timeout";
  readonly name: string;
}

/** Codec for the NFTA_OBJREF_* attributes. References to other types of objects aren't supported. */
export const ctTimeoutCodec = expressionCodec(
  "objref",
  exactly({ name: attribute(2, text), type: attribute(1, symbol({ "ct-timeout": NFT_OBJECT_CT_TIMEOUT })) }),
  ({ kind, name }: CtTimeout) => ({ name, type: kind }),
  (wire): CtTimeout => ({ kind: "ct-timeout", name: required(wire.name, "NFTA_OBJREF_IMM_NAME") }),
);
