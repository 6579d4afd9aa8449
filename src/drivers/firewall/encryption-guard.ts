import {
  bridgedMark,
  elementOf,
  encryptedMark,
  encryptionTableName,
  hostNetns,
  type KernelObject,
  tunnelMark,
} from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";
import { beforeIp } from "./filter.ts";
import { hasProbeVni, isFromProgram, isMarked } from "./overlay-guard.ts";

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
 * Matches a node's probe, which no bridge has marked: 6 bytes for port 7 in an IPv4 packet. A sandbox can forge one, and can let two
 * bytes change after this rule. So the rule leaves nothing that would be of use in another network. The offsets are in bits.
 */
const isEcho = (bytes: number) =>
  [
    hasProbeVni,
    match(meta("length"), "==", bytes),
    match(payloadBits("transport", 224, 24), "==", 0x0800_45),
    match(payloadBits("transport", 416, 16), "==", 7),
  ] as const;

function portTable(port: number): KernelObject {
  const isSecret = match(payload("udp dport"), "==", port);
  const encrypt = setMeta("mark", withBits(meta("mark"), encryptedMark));
  const chains = {
    input: {
      hook: { type: "filter", hook: "input", priority: priorities.filter - 1, policy: "accept" },
      rules: rules("inet", [[isSecret, match(meta("secpath"), "==", "missing"), drop]]),
    },
    // The IPsec policies are for packets with this mark. The kernel then routes the packet again.
    output: {
      hook: { type: "route", hook: "output", priority: priorities.mangle, policy: "accept" },
      rules: rules("inet", [
        [isSecret, isMarked, encrypt],
        [isSecret, ...isEcho(84), encrypt],
        [isSecret, match(meta("nfproto"), "==", "ipv6"), ...isEcho(104), encrypt],
      ]),
    },
    clear: {
      hook: { type: "filter", hook: "output", priority: priorities.filter, policy: "accept" },
      rules: rules("inet", [
        // A program may use this port of machines that are no nodes. The overlay's guard judges its packets.
        [...isFromProgram, accept],
        // No policy may exist yet for a peer that this host has only just heard of.
        [isSecret, ...hasNoIpsec, drop],
      ]),
    },
  } as const;
  return {
    kind: "nft-table",
    netns: hostNetns,
    definition: { family: "inet", table: encryptionTableName, sets: {}, chains },
  };
}

const sets = {
  /** The VXLAN links of the networks whose packets have to be encrypted between the hosts. */
  encrypted: { key: ["ifname"] },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

/**
 * Marks the frames that enter an encrypted tunnel. The host encrypts only these, because the other hosts trust whatever it has
 * encrypted. The packets of a sandbox on an ipvlan network in mode l3 pass the hook `output` too, with any source address.
 */
const markTable: KernelObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: encryptionTableName,
    sets,
    chains: {
      forward: {
        hook: { type: "filter", hook: "forward", priority: beforeIp, policy: "accept" },
        rules: rules("bridge", [
          [
            match(meta("oifname"), "in", set("encrypted")),
            setMeta("mark", withBits(meta("mark"), tunnelMark | bridgedMark)),
          ],
        ]),
      },
    },
  },
};

const element = elementOf(encryptionTableName, sets);

/**
 * Returns the objects by which a network's packets leave this host only encrypted, and others are dropped when they arrive.
 * `link` is its tunnel, and `port` the UDP port of all encrypted networks.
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
