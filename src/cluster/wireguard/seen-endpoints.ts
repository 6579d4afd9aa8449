import { deepEqual } from "../../core/index.ts";
import type { WireguardEndpoint } from "../../kernel/netlink/index.ts";
import type { Store, StoreReader } from "../../store/index.ts";
import type { LeaderJob } from "../feature.ts";
import { isRoutable } from "../manager/checked-facts.ts";
import { fabricTable, settingsKey } from "../manager/cluster-records.ts";
import { type NodeRecord, nodeTable } from "../manager/records.ts";
import { seenTable } from "./seen-table.ts";
import type { WireguardPeers } from "./wireguard-peers.ts";

/** How often the leader looks, in ms. A node that changes its port all the time cannot cause more news. */
const lookEveryMs = 2000;

/** Returns the leader's job that tells all nodes where the others are behind their NATs. So they need no STUN. None without WireGuard. */
export function endpointJobs(
  { store }: { readonly store: Store },
  peers: Pick<WireguardPeers, "statusOf">,
): readonly LeaderJob[] {
  if (fabricTable.get(store, settingsKey)?.wireguardSubnet === undefined) return [];
  const news = (reader: StoreReader) =>
    nodeTable.list(reader).flatMap((node) => {
      const recorded = seenTable.get(reader, node.id);
      const seen = endpointToRecord(node, peers.statusOf(node.id)?.heardFrom, recorded);
      return deepEqual(seen, recorded) ? [] : [{ id: node.id, seen }];
    });
  const run = async () => {
    if (news(store).length === 0) return;
    await store.transact((transaction) => {
      for (const { id, seen } of news(transaction)) {
        if (seen === undefined) seenTable.delete(transaction, id);
        else seenTable.put(transaction, id, seen);
      }
    });
  };
  return [{ name: "endpoints of WireGuard", pauseMs: lookEveryMs, run }];
}

/** Returns what {@link seenTable} should have about a node. `heard` is from where its packets come now. */
export function endpointToRecord(
  { wireguard }: Pick<NodeRecord, "wireguard">,
  heard: WireguardEndpoint | undefined,
  recorded: WireguardEndpoint | undefined,
): WireguardEndpoint | undefined {
  if (heard === undefined || !isRoutable(heard.address)) return recorded;
  const isNamed = heard.port === wireguard?.port && wireguard.addresses.includes(heard.address);
  if (!isNamed) return heard;
  // A leader on the node's own LAN sees nothing new, and a former leader may have seen the NAT.
  return recorded?.address === heard.address ? undefined : recorded;
}
