import { type Id, WeftError, waitUntil } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import type { ClusterFeature, ManagerDeps } from "../feature.ts";
import { freeAll, holdersOf, onlyExposes } from "../records/addresses.ts";
import { isResponsive, statusOf } from "../records/node-status.ts";
import { type NodeRecord, networkIn, networkTable, nodeTable, retiredTable } from "../records/records.ts";

/** How long nodes have to release their addresses, and the recall and polling intervals. */
const releaseTimeoutMs = 3000;
const recallIntervalMs = 500;
const pollIntervalMs = 20;

/**
 * Removes a network once no node holds an address in it. This check can't race with container starts, because
 * every endpoint needs an address from the manager. Nodes that only expose the network are ignored. With
 * `force`, unreachable nodes are ignored too. The subnets stay reserved until the ignored nodes release their
 * addresses. Throws NETWORK_NOT_FOUND or NETWORK_HAS_ENDPOINTS.
 */
export async function removeNetwork(
  { store, clock }: ManagerDeps,
  features: readonly ClusterFeature[],
  id: Id,
  force: boolean,
): Promise<void> {
  const start = clock.monotonic();
  const responsive = (reader: StoreReader) =>
    usersOf(reader, id).filter((node) => isResponsive(statusOf(reader, node.id)));
  const blockers = (reader: StoreReader) =>
    (force ? responsive(reader) : usersOf(reader, id)).filter((node) => !onlyExposes(reader, id, node.id));
  for (;;) {
    const isRemoved = await store.transact((transaction) => {
      const network = networkIn(transaction, id);
      for (const feature of features) feature.checkNetworkRemoval?.(transaction, network);
      if (blockers(transaction).length === 0) return remove(transaction, id);
      if (clock.monotonic() - start >= releaseTimeoutMs) throw inUse(transaction, id, blockers(transaction));
      recallAddresses(transaction, id);
      return false;
    });
    if (isRemoved) break;
    for (let waited = 0; waited < recallIntervalMs && blockers(store).length > 0; waited += pollIntervalMs)
      await clock.sleep(pollIntervalMs);
  }
  // Wait for the subnets to be freed, in case the user recreates the network right away.
  const timing = { timeoutMs: releaseTimeoutMs, intervalMs: pollIntervalMs };
  await waitUntil(clock, timing, () => responsive(store).length === 0);
}

/** Asks all nodes to release their spare addresses in a network. Throws NETWORK_NOT_FOUND. */
export function recallAddresses(transaction: Transaction, id: string): void {
  const network = networkIn(transaction, id);
  networkTable.put(transaction, id, { ...network, recalls: network.recalls + 1 });
}

/**
 * Records that a node has torn down removed networks. A network's subnets are freed once every node has torn
 * it down.
 */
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
      ? `has active endpoints on ${names(ready)}. Remove or disconnect its containers first`
      : unready !== undefined
        ? `may be in use on ${unready.hostname}, which is not ready: ${statusOf(reader, unready.id).reason}`
        : `may be in use on ${names(users)} (unreachable). Wait for the node to reconnect, or run weft network rm --force ${name} if it is permanently lost`;
  return new WeftError("NETWORK_HAS_ENDPOINTS", `network ${name} ${message}`);
}
