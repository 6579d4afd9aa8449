// Rate-limits flooded frames. Each is copied to every host, so one container could saturate the underlay.

import type { MacAddress } from "../../../core/index.ts";
import {
  elementOf,
  hostNetns,
  type KernelObject,
  lanTableName,
  type NftTableObject,
} from "../../../linux/kernel/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import { beforeIp } from "./filter.ts";

const { accept, concat, drop, goTo, insert, match, meta, payload, rules, set } = nftables;

/** Flooded traffic allowed per sender per second. */
export const floodLimit = { frames: 1000, bytes: 1_000_000 } as const;
/** How long the kernel keeps a sender's rate-limit state after its last frame. */
export const floodTtlMinutes = 10;

const perSender = {
  key: ["ifname"],
  dynamic: true,
  size: 65_536,
  timeoutMs: floodTtlMinutes * 60_000,
} as const;

const sets = {
  /** Tunnels with flooding enabled. */
  tunnels: { key: ["ifname"] },
  /** Known unicast MAC addresses per tunnel. Frames to these go to a single host. */
  unicast: { key: ["ifname", "ether_addr"] },
  /** Per-sender rate-limit state and drop counters. */
  frames: perSender,
  bytes: perSender,
  dropped: perSender,
} as const satisfies Readonly<Record<string, nftables.SetType>>;

const element = elementOf(lanTableName, sets, "bridge");

const isFlooded = [
  match(meta("oifname"), "in", set("tunnels")),
  match(concat(meta("oifname"), payload("ether daddr")), "!=", set("unicast")),
] as const;

function hookChain(hook: "forward" | "output", target: string): nftables.ChainDefinition {
  return nftables.filterChain("bridge", hook, beforeIp, [[...isFlooded, goTo(target)]]);
}

/** Limits are per sender, so that one sender's flood doesn't starve the others. */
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
      // The host also gets a per-tunnel limit, because a sandbox can make it reply to an unknown MAC, and
      // those replies are flooded.
      output: hookChain("output", "from-host"),
      "from-sandbox": limitChain(meta("iifname")),
      "from-host": limitChain(meta("oifname")),
    },
  },
};

/** Plans the flood rate limit for a tunnel. Each remote MAC also needs {@link unicastAddress}. */
export function floodLimitObjects(tunnel: string): readonly KernelObject[] {
  return [table, element("tunnels", [tunnel])];
}

/** Returns the set element that exempts frames to `mac` from the flood limit. */
export function unicastAddress(tunnel: string, mac: MacAddress): KernelObject {
  return element("unicast", [tunnel, mac]);
}

/** Identifies the nftables set that counts dropped frames per bridge port. The key is unused. */
export const droppedFloods = element("dropped", []);
