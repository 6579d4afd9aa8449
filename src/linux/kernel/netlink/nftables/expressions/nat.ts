import { compact } from "../../../../../core/index.ts";
import { attribute } from "../../attributes.ts";
import { type Codec, u32be } from "../../wire.ts";
import {
  exactly,
  expressionCodec,
  flagBits,
  flagNames,
  type Register,
  register,
  required,
  symbol,
} from "../codecs.ts";

/** The NF_NAT_RANGE_* flags that a rule can set (include/uapi/linux/netfilter/nf_nat.h). */
const natFlags = { random: 4, persistent: 8, "fully-random": 16, netmap: 64 } as const;
/** NF_NAT_RANGE_MAP_IPS and NF_NAT_RANGE_PROTO_SPECIFIED, which the kernel sets automatically. */
const impliedFlags = 1 | 2;

/** How the kernel chooses an address or port from a range. */
export type NatFlag = keyof typeof natFlags;

const flagsCodec: Codec<readonly NatFlag[]> = {
  write: (writer, names) => u32be.write(writer, flagBits(natFlags, names)),
  read: (bytes) => flagNames(natFlags, u32be.read(bytes) & ~impliedFlags),
};

/**
 * Rewrites the packet's source or destination. An omitted address or port is left unchanged, although the
 * kernel may still remap a source port to avoid a collision.
 */
export interface Nat {
  readonly kind: "nat";
  readonly type: "snat" | "dnat";
  readonly family: "ip" | "ip6";
  readonly address?: Register;
  /** Last address of a range that begins at `address`. */
  readonly addressEnd?: Register;
  readonly port?: Register;
  /** Last port of a range that begins at `port`. */
  readonly portEnd?: Register;
  readonly flags?: readonly NatFlag[];
}

/** Rewrites the source address to the address of the outgoing interface. */
export interface Masquerade {
  readonly kind: "masquerade";
  readonly port?: Register;
  readonly portEnd?: Register;
  readonly flags?: readonly NatFlag[];
}

/** Returns the register holding the end of a range, or undefined if the range is a single value. */
function rangeEnd(from: Register | undefined, to: Register | undefined): Register | undefined {
  return to === from ? undefined : to;
}

function nonEmpty(flags: readonly NatFlag[] | undefined): readonly NatFlag[] | undefined {
  return flags === undefined || flags.length === 0 ? undefined : flags;
}

/** Codec for the NFTA_NAT_* attributes. */
export const natCodec = expressionCodec(
  "nat",
  exactly({
    type: attribute(1, symbol({ snat: 0, dnat: 1 })),
    family: attribute(2, symbol({ ip: 2, ip6: 10 })),
    address: attribute(3, register),
    addressEnd: attribute(4, register),
    port: attribute(5, register),
    portEnd: attribute(6, register),
    flags: attribute(7, flagsCodec),
  }),
  (e: Nat) => e,
  (wire): Nat => ({
    kind: "nat",
    type: required(wire.type, "NFTA_NAT_TYPE"),
    family: required(wire.family, "NFTA_NAT_FAMILY"),
    ...compact({
      address: wire.address,
      addressEnd: rangeEnd(wire.address, wire.addressEnd),
      port: wire.port,
      portEnd: rangeEnd(wire.port, wire.portEnd),
      flags: nonEmpty(wire.flags),
    }),
  }),
);

/** Codec for the NFTA_MASQ_* attributes. */
export const masqueradeCodec = expressionCodec(
  "masq",
  exactly({ flags: attribute(1, flagsCodec), port: attribute(2, register), portEnd: attribute(3, register) }),
  (e: Masquerade) => e,
  (wire): Masquerade => ({
    kind: "masquerade",
    ...compact({ port: wire.port, portEnd: rangeEnd(wire.port, wire.portEnd), flags: nonEmpty(wire.flags) }),
  }),
);
