import { type Id, newId, WeftError, waitUntil } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import type { ManagerDeps } from "../feature.ts";
import { leaderOf } from "../records/cluster-records.ts";
import {
  type AddressOrder,
  draftTable,
  type NetworkDraft,
  orderTable,
  type PluginFailure,
} from "../records/plugin-records.ts";
import { type ClusterNetwork, networkIn, networkTable, nodeTable } from "../records/records.ts";

/** How long to wait for the leader. Address requests must fail before the node's 10 s timeout. */
const timeoutMs = { network: 60_000, addresses: 8000 };
const pollIntervalMs = 10;
/**
 * Maximum addresses per plugin request. The leader handles requests serially, so a large request would block
 * the others.
 */
const maxBatchSize = 4;

/** Stores a network as a draft while plugin calls are pending, and as a real network afterward. */
export function putDraft(transaction: Transaction, draft: NetworkDraft): void {
  const { network, wanted, asksDriver } = draft;
  if (wanted !== undefined || asksDriver) {
    draftTable.put(transaction, network.id, draft);
    return;
  }
  draftTable.delete(transaction, network.id);
  networkTable.put(transaction, network.id, network);
}

/**
 * Waits for the leader to allocate a new network through its plugins. Throws plugin errors or
 * PLUGIN_UNREACHABLE, in which case the network is discarded.
 */
export async function untilAllocated({ store, clock }: ManagerDeps, id: Id): Promise<ClusterNetwork> {
  const isSettled = () => !draftTable.has(store, id) || draftTable.get(store, id)?.failure !== undefined;
  await waitUntil(clock, { timeoutMs: timeoutMs.network, intervalMs: pollIntervalMs }, isSettled);
  const draft = await store.transact((transaction) => {
    const left = draftTable.get(transaction, id);
    draftTable.delete(transaction, id);
    return left;
  });
  if (draft === undefined) return networkIn(store, id);
  const plugin = draft.wanted ? draft.network.ipam?.driver : draft.network.driver;
  throw errorOf(store, draft.failure ?? timedOut(plugin, timeoutMs.network));
}

/**
 * Asks the leader to lease a batch of the missing addresses from the IPAM plugin. Throws plugin errors or
 * PLUGIN_UNREACHABLE.
 */
export async function orderAddresses(
  { store, clock, random }: ManagerDeps,
  plugin: string,
  shortage: AddressOrder,
): Promise<void> {
  const id = newId(random);
  const part = {
    chosen: shortage.chosen.slice(0, maxBatchSize),
    count: Math.min(shortage.count, maxBatchSize),
  };
  await store.transact((transaction) => orderTable.put(transaction, id, { ...shortage, ...part, plugin }));
  const isSettled = () => !orderTable.has(store, id) || orderTable.get(store, id)?.failure !== undefined;
  await waitUntil(clock, { timeoutMs: timeoutMs.addresses, intervalMs: pollIntervalMs }, isSettled);
  const order = orderTable.get(store, id);
  if (order === undefined) return;
  await store.transact((transaction) => orderTable.delete(transaction, id));
  throw errorOf(store, order.failure ?? timedOut(plugin, timeoutMs.addresses));
}

function timedOut(plugin: string | undefined, ms: number): PluginFailure {
  return {
    code: "PLUGIN_UNREACHABLE",
    message: `plugin ${plugin} did not respond within ${ms / 1000}s. Run weft doctor on that node`,
  };
}

/** Names the leader in plugin availability errors, since that is the host the user must fix. */
function errorOf(reader: StoreReader, { code, message }: PluginFailure): WeftError {
  if (code !== "PLUGIN_UNREACHABLE" && code !== "DRIVER_NOT_FOUND") return new WeftError(code, message);
  const leader = leaderOf(reader);
  const hostname = leader && nodeTable.get(reader, leader)?.hostname;
  return new WeftError(code, `on the leader${hostname ? ` ${hostname}` : ""}: ${message}`);
}
