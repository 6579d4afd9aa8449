import { familyOf, type IpAddress } from "../../core/index.ts";
import {
  elementOf,
  hostNetns,
  type KernelObject,
  meshTableName,
  type NftTableObject,
} from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";

const { ct, masquerade, match, payload, priorities, set } = nftables;

const sets = { tasks4: { key: ["ipv4_addr"] }, tasks6: { key: ["ipv6_addr"] } } as const;
const element = elementOf(meshTableName, sets);
const isTranslated = match(ct("status"), "has", "dnat");

const table: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "inet",
    table: meshTableName,
    sets,
    chains: {
      postrouting: nftables.natChain("inet", "postrouting", priorities.srcnat, [
        [isTranslated, match(payload("ip daddr"), "in", set("tasks4")), masquerade()],
        [isTranslated, match(payload("ip6 daddr"), "in", set("tasks6")), masquerade()],
      ]),
    },
  },
};

/**
 * Plans source NAT on the ingress node for remote tasks that can't load the rules in mesh-replies.ts. They
 * then reply to this node's overlay address, which needs no special routing, but they don't see the client IP.
 */
export function planMeshSourceNat(tasks: readonly IpAddress[]): readonly KernelObject[] {
  if (tasks.length === 0) return [];
  return [table, ...tasks.map((address) => element(`tasks${familyOf(address)}`, [address]))];
}
