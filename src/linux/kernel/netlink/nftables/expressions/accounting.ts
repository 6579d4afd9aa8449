import { compact } from "../../../../../core/index.ts";
import { attribute } from "../../attributes.ts";
import { u32be, u64be } from "../../wire.ts";
import { exactly, expressionCodec, flagBits, nonDefault, required, symbol } from "../codecs.ts";

/** Counts packets and bytes. The values are only present in rules read from the kernel. */
export interface Counter {
  readonly kind: "counter";
  readonly packets?: bigint;
  readonly bytes?: bigint;
}

/** Matches while traffic is within the rate limit or, with `over`, only when it exceeds the limit. */
export interface Limit {
  readonly kind: "limit";
  readonly of: "packets" | "bytes";
  /** Packets or bytes per `perSeconds`. */
  readonly rate: bigint;
  /** Unit of time in seconds: 1, 60, 3600, 86400 or 604800. */
  readonly perSeconds: bigint;
  /** Burst allowance in packets or bytes. nft defaults to 5 packets or 0 bytes. */
  readonly burst: number;
  readonly over?: true;
}

const NFT_LIMIT_F_INV = 1;

/** Codec for the NFTA_COUNTER_* attributes. */
export const counterCodec = expressionCodec(
  "counter",
  exactly({ bytes: attribute(1, u64be), packets: attribute(2, u64be) }, { pad: 3 }),
  (e: Counter) => e,
  (wire): Counter => ({
    kind: "counter",
    ...compact({ packets: nonDefault(wire.packets, 0n), bytes: nonDefault(wire.bytes, 0n) }),
  }),
);

/** Codec for the NFTA_LIMIT_* attributes. */
export const limitCodec = expressionCodec(
  "limit",
  exactly(
    {
      rate: attribute(1, u64be),
      unit: attribute(2, u64be),
      burst: attribute(3, u32be),
      type: attribute(4, symbol({ packets: 0, bytes: 1 })),
      flags: attribute(5, u32be),
    },
    { pad: 6 },
  ),
  (e: Limit) => ({
    rate: e.rate,
    unit: e.perSeconds,
    burst: e.burst,
    type: e.of,
    flags: flagBits({ over: NFT_LIMIT_F_INV }, e.over ? ["over"] : []),
  }),
  (wire): Limit => ({
    kind: "limit",
    of: wire.type ?? "packets",
    rate: required(wire.rate, "NFTA_LIMIT_RATE"),
    perSeconds: required(wire.unit, "NFTA_LIMIT_UNIT"),
    burst: wire.burst ?? 0,
    ...compact({ over: wire.flags === NFT_LIMIT_F_INV ? (true as const) : undefined }),
  }),
);
