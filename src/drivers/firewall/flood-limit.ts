// A tunnel that floods sends one copy of a frame to each host. Without a limit, one container could fill the links between all hosts.

import type { MacAddress } from "../../core/index.ts";
import {
  elementOf,
  hostNetns,
  type KernelObject,
  lanTableName,
  type NftTableObject,
} from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";
import { beforeIp } from "./filter.ts";

const { accept, concat, drop, goTo, insert, match, meta, payload, rules, set } = nftables;

/** How much each sender may flood in a second. */
export const floodLimit = { frames: 1000, bytes: 1_000_000 } as const;
/** How long the kernel remembers a sender after its last frame, in minutes. */
export const floodMemoryMinutes = 10;

const ofSenders = {
  key: ["ifname"],
  dynamic: true,
  size: 65_536,
  timeoutMs: floodMemoryMinutes * 60_000,
} as const;

const sets = {
  /** The tunnels that flood. */
  tunnels: { key: ["ifname"] },
  /** Each of them with the MAC addresses that it sends to a single host. */
  unicast: { key: ["ifname", "ether_addr"] },
  /** What each sender has used of its limits, and how many of its frames were over them. */
  frames: ofSenders,
  bytes: ofSenders,
  dropped: ofSenders,
} as const satisfies Readonly<Record<string, nftables.SetType>>;

const element = elementOf(lanTableName, sets, "bridge");

const isFlooded = [
  match(meta("oifname"), "in", set("tunnels")),
  match(concat(meta("oifname"), payload("ether daddr")), "!=", set("unicast")),
] as const;

function hookChain(hook: "forward" | "output", limiting: string): nftables.ChainDefinition {
  return {
    hook: { type: "filter", hook, priority: beforeIp, policy: "accept" },
    rules: rules("bridge", [[...isFlooded, goTo(limiting)]]),
  };
}

/** Each sender has its own limit, so a flood takes nothing from the others. */
function limitChain(sender: nftables.Term): nftables.ChainDefinition {
  const { frames, bytes } = floodLimit;
  const perSecond = { kind: "limit", perSeconds: 1n } as const;
  return {
    rules: rules("bridge", [
      [
        insert("update", "frames", sender, {
          ...perSecond,
          of: "packets",
          rate: BigInt(frames),
          burst: frames,
        }),
        insert("update", "bytes", sender, { ...perSecond, of: "bytes", rate: BigInt(bytes), burst: 0 }),
        accept,
      ],
      [insert("update", "dropped", sender, { kind: "counter" })],
      [drop],
    ]),
  };
}

const table: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: lanTableName,
    sets,
    chains: {
      forward: hookChain("forward", "from-sandbox"),
      // A sandbox can make its host answer to a MAC address that nobody has. The host's limit is under the tunnel's name.
      output: hookChain("output", "from-host"),
      "from-sandbox": limitChain(meta("iifname")),
      "from-host": limitChain(meta("oifname")),
    },
  },
};

/** Returns the objects that limit what a tunnel floods. Each address on another host needs {@link unicastAddress} too. */
export function floodLimitObjects(tunnel: string): readonly KernelObject[] {
  return [table, element("tunnels", [tunnel])];
}

/** Returns the object that takes the frames to one MAC address out of the limit. */
export function unicastAddress(tunnel: string, mac: MacAddress): KernelObject {
  return element("unicast", [tunnel, mac]);
}

/** The set in which the kernel counts the dropped frames of each bridge port, as an element without a key. */
export const droppedFloods = element("dropped", []);
