import {
  bridgedMark,
  elementOf,
  encryptedMark,
  encryptionTableName,
  hostNetns,
  type KernelObject,
  tunnelMark,
} from "../../../linux/kernel/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import { beforeIp } from "./filter.ts";
import { hasProbeVni, isFromHostProcess, isMarked } from "./overlay-guard.ts";

const {
  accept,
  drop,
  expressionClause,
  match,
  meta,
  payload,
  payloadBits,
  priorities,
  rules,
  set,
  setMeta,
  withBits,
} = nftables;

/** Matches packets whose route has no IPsec policy. */
const hasNoIpsec = [
  expressionClause({ kind: "rt", key: "ipsec", into: 0 }),
  expressionClause({ kind: "cmp", from: 0, op: "==", value: "00" }),
] as const;

/**
 * Matches node-to-node probes, which must be encrypted even though no bridge has marked them. A probe is an
 * inner IPv4 packet to port 7 with a 6-byte payload. The match is strict because a sandbox can forge a probe
 * and use checksum offload to change two bytes later. Offsets are in bits.
 */
const isEcho = (bytes: number) =>
  [
    hasProbeVni,
    match(meta("length"), "==", bytes),
    match(payloadBits("transport", 224, 24), "==", 0x0800_45),
    match(payloadBits("transport", 416, 16), "==", 7),
  ] as const;

function portTable(port: number): KernelObject {
  const toIpsecPort = match(payload("udp dport"), "==", port);
  const encrypt = setMeta("mark", withBits(meta("mark"), encryptedMark));
  const chains = {
    input: nftables.filterChain("inet", "input", priorities.filter - 1, [
      [toIpsecPort, match(meta("secpath"), "==", "missing"), drop],
    ]),
    // IPsec policies match on this mark. Setting it makes the kernel reroute the packet.
    output: {
      hook: { type: "route", hook: "output", priority: priorities.mangle, policy: "accept" },
      rules: rules("inet", [
        [toIpsecPort, isMarked, encrypt],
        [toIpsecPort, ...isEcho(84), encrypt],
        [toIpsecPort, match(meta("nfproto"), "==", "ipv6"), ...isEcho(104), encrypt],
      ]),
    },
    clear: nftables.filterChain("inet", "output", priorities.filter, [
      // Local processes may use this port to reach non-cluster hosts. overlay-guard.ts filters that
      // traffic.
      [...isFromHostProcess, accept],
      // Never send cleartext: a newly discovered peer may not have an IPsec policy yet.
      [toIpsecPort, ...hasNoIpsec, drop],
    ]),
  } as const;
  return {
    kind: "nft-table",
    netns: hostNetns,
    definition: { family: "inet", table: encryptionTableName, sets: {}, chains },
  };
}

const sets = {
  /** VXLAN links of encrypted networks. */
  encrypted: { key: ["ifname"] },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

/**
 * Marks frames that enter an encrypted tunnel. Only marked frames are encrypted, because peers trust anything
 * this host encrypts, and an ipvlan L3 sandbox can also send packets through the `output` hook with any
 * source address.
 */
const markTable: KernelObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: encryptionTableName,
    sets,
    chains: {
      forward: nftables.filterChain("bridge", "forward", beforeIp, [
        [
          match(meta("oifname"), "in", set("encrypted")),
          setMeta("mark", withBits(meta("mark"), tunnelMark | bridgedMark)),
        ],
      ]),
    },
  },
};

const element = elementOf(encryptionTableName, sets);

/**
 * Plans the rules that enforce encryption of a network's traffic in both directions. `link` is the network's
 * tunnel, and `port` is the UDP port shared by all encrypted networks.
 */
export function encryptionObjects({
  link,
  port,
}: {
  readonly link: string;
  readonly port: number;
}): readonly KernelObject[] {
  return [portTable(port), markTable, { ...element("encrypted", [link]), family: "bridge" }];
}
