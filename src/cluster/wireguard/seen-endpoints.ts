import { deepEqual } from "../../core/index.ts";
import type { Store, StoreReader } from "../../store/index.ts";
import type { LeaderJob } from "../feature.ts";
import { isRoutable } from "../manager/checked-facts.ts";
import { fabricTable, settingsKey } from "../manager/cluster-records.ts";
import { nodeTable } from "../manager/records.ts";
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
    nodeTable.list(reader).flatMap(({ id, wireguard }) => {
      const seen = peers.statusOf(id)?.heardFrom;
      // A leader on the node's own LAN sees nothing new, and a former leader may have seen the NAT.
      const isNamed =
        seen?.port === wireguard?.port && wireguard?.addresses.some((one) => one === seen?.address);
      if (seen === undefined || isNamed || !isRoutable(seen.address)) return [];
      return deepEqual(seen, seenTable.get(reader, id)) ? [] : [{ id, seen }];
    });
  const run = async () => {
    if (news(store).length === 0) return;
    await store.transact((transaction) => {
      for (const { id, seen } of news(transaction)) seenTable.put(transaction, id, seen);
    });
  };
  return [{ name: "endpoints of WireGuard", pauseMs: lookEveryMs, run }];
}
