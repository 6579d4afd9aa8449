import { type Id, WeftError, waitUntil } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import type { ClusterFeature, ManagerParts } from "../feature.ts";
import { freeAll, holdersOf, onlyExposes } from "./addresses.ts";
import { answers, statusOf } from "./node-status.ts";
import { type NodeRecord, networkIn, networkTable, nodeTable, retiredTable } from "./records.ts";

/** How long the nodes may take to give back their addresses, how often they are asked, and how often the manager looks, in ms. */
const returnOfAddressesMs = 3000;
const recallEveryMs = 500;
const checkAddressesEveryMs = 20;

/**
 * Removes a network. No container can start without an address from the manager, and a node gives its addresses back only
 * while it has no endpoint. So a network is unused exactly when no node has an address of it, whatever gossip says and whatever
 * starts meanwhile. A node that only exposes the network is no obstacle, nor with `force` is a node that does not answer. The
 * subnets stay taken until these nodes have let go. Throws NETWORK_NOT_FOUND and NETWORK_HAS_ENDPOINTS.
 */
export async function removeNetwork(
  { store, clock }: ManagerParts,
  features: readonly ClusterFeature[],
  id: Id,
  force: boolean,
): Promise<void> {
  const start = clock.monotonic();
  const answering = (reader: StoreReader) =>
    usersOf(reader, id).filter((node) => answers(statusOf(reader, node.id)));
  const obstacles = (reader: StoreReader) =>
    (force ? answering(reader) : usersOf(reader, id)).filter((node) => !onlyExposes(reader, id, node.id));
  for (;;) {
    const isRemoved = await store.transact((transaction) => {
      const network = networkIn(transaction, id);
      for (const feature of features) feature.refuseNetworkRemoval?.(transaction, network);
      if (obstacles(transaction).length === 0) return remove(transaction, id);
      if (clock.monotonic() - start >= returnOfAddressesMs)
        throw inUse(transaction, id, obstacles(transaction));
      recallAddresses(transaction, id);
      return false;
    });
    if (isRemoved) break;
    for (
      let waited = 0;
      waited < recallEveryMs && obstacles(store).length > 0;
      waited += checkAddressesEveryMs
    )
      await clock.sleep(checkAddressesEveryMs);
  }
  // The next command may create the network again, with the same subnets.
  const pace = { withinMs: returnOfAddressesMs, everyMs: checkAddressesEveryMs };
  await waitUntil(clock, pace, () => answering(store).length === 0);
}

/** Asks all nodes to give back the addresses of a network that they do not use. Throws NETWORK_NOT_FOUND. */
export function recallAddresses(transaction: Transaction, id: string): void {
  const network = networkIn(transaction, id);
  networkTable.put(transaction, id, { ...network, recalls: network.recalls + 1 });
}

/** Records that a node has nothing left of removed networks. After the last such node, their subnets are free. */
export function releaseRetired(transaction: Transaction, node: Id, networks: readonly Id[]): void {
  for (const id of networks) {
    if (!retiredTable.has(transaction, id)) continue;
    freeAll(transaction, id, node);
    if (holdersOf(transaction, id).size > 0) continue;
    freeAll(transaction, id);
    retiredTable.delete(transaction, id);
  }
}

function usersOf(reader: StoreReader, network: Id): readonly NodeRecord[] {
  const holders = holdersOf(reader, network);
  return nodeTable.list(reader).filter(({ id }) => holders.has(id));
}

function remove(transaction: Transaction, id: Id): true {
  if (usersOf(transaction, id).length === 0) freeAll(transaction, id);
  else retiredTable.put(transaction, id, networkIn(transaction, id));
  networkTable.delete(transaction, id);
  return true;
}

function inUse(reader: StoreReader, id: Id, users: readonly NodeRecord[]): WeftError {
  const { name } = networkIn(reader, id);
  const names = (nodes: readonly NodeRecord[]) =>
    nodes
      .map(({ hostname }) => hostname)
      .sort()
      .join(", ");
  const ready = users.filter((node) => statusOf(reader, node.id).state === "ready");
  const unready = users.find((node) => statusOf(reader, node.id).state === "unready");
  const message =
    ready.length > 0
      ? `has active endpoints on ${names(ready)}: remove or disconnect its containers first`
      : unready !== undefined
        ? `may be in use on ${unready.hostname}, which is not ready: ${statusOf(reader, unready.id).reason}`
        : `may be in use on ${names(users)}, which no manager hears: wait for the node, or if it is lost, run weft network rm --force ${name}`;
  return new WeftError("NETWORK_HAS_ENDPOINTS", `network ${name} ${message}`);
}
