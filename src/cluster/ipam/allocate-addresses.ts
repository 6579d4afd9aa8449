import {
  type Id,
  isWeftError,
  type Prefix,
  parseAddress,
  parsePrefix,
  rangeOf,
  WeftError,
} from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import type { ClusterFeature, ManagerDeps } from "../feature.ts";
import { nodeOf } from "../membership/nodes.ts";
import { recallAddresses } from "../membership/remove-network.ts";
import { type AddressesRequest, type AddressesResponse, maxAddresses } from "../protocol.ts";
import { assignAddresses, assignedTo, holdersOf, recordExposure, subscribe } from "../records/addresses.ts";
import { statusOf } from "../records/node-status.ts";
import { AddressShortage } from "../records/plugin-records.ts";
import {
  type ClusterNetwork,
  type NodeRecord,
  networkIn,
  networkTable,
  nodeTable,
} from "../records/records.ts";
import { orderAddresses } from "./orders.ts";

export interface AllocationRequest {
  readonly node: Id;
  readonly network: string;
  readonly request: AddressesRequest;
  readonly features: readonly ClusterFeature[];
  /** Whether this request may recall spare addresses from other nodes. */
  readonly mayRecall: () => boolean;
  /** Called before commit with the number of addresses allocated or freed. Throw to reject. */
  readonly beforeCommit: (changed: number) => void;
  /**
   * Serializes the node's attempts. It wraps a single attempt, because a node waiting for a recall must still
   * be able to release its own addresses.
   */
  readonly serialize: (attempt: () => Promise<AddressesResponse>) => Promise<AddressesResponse>;
}

/** Retry count and interval while waiting for nodes to release recalled addresses. */
const recallAttempts = 5;
const recallIntervalMs = 200;
/** Maximum IPAM plugin requests per transaction. One transaction can need many addresses. */
const maxOrders = 256;
/** Minimum address quota for a worker, even if that exceeds half the subnet. */
const minQuota = 16;

/** Allocates a node's addresses; see assignAddresses(). Also throws NETWORK_NOT_FOUND or NODE_REMOVED. */
export async function allocateAddresses(
  manager: ManagerDeps,
  order: AllocationRequest,
): Promise<AddressesResponse> {
  const { store } = manager;
  const { request, serialize } = order;
  const attempt = (asked: AddressesRequest) =>
    serialize(() => store.transact((transaction) => allocate(transaction, { ...order, request: asked })));
  const mayRecall = () => request.Recall && order.mayRecall();
  if (request.Count > 0 || request.Chosen.length > 0) {
    // Before waiting for address reports, record the addresses that this node already has. The node can't
    // send its own report while this request is pending.
    if (manager.addressReports.isWaiting) await attempt({ ...request, Count: 0, Chosen: [] });
    return withFreeAddresses(manager, () => attempt(request), { node: order.node, mayRecall });
  }
  const response = await attempt(request);
  // A conflicting address may just be another node's spare, which a recall would free.
  const given = new Set(response.Addresses);
  if (request.Kept.some((address) => !given.has(address)) && mayRecall())
    await store.transact((transaction) => recallAddresses(transaction, order.network));
  return response;
}

/**
 * Waits for all nodes to report their addresses, then runs a transaction that allocates new ones. If
 * addresses run out, requests more from the IPAM plugin or recalls spares from nodes, then retries.
 * Propagates transaction and plugin errors.
 */
export async function withFreeAddresses<T>(
  manager: ManagerDeps,
  attempt: () => Promise<T>,
  { node, mayRecall = () => true }: Partial<Pick<AllocationRequest, "node" | "mayRecall">> = {},
): Promise<T> {
  const { store, clock, addressReports } = manager;
  await addressReports.untilComplete();
  const attempts = new Map<Id, number>();
  for (let orders = 0; ; ) {
    try {
      return await attempt();
    } catch (error) {
      const isFull = isWeftError(error, "NO_AVAILABLE_ADDRESSES");
      if (!isFull && !isWeftError(error, "ADDRESS_IN_USE")) throw error;
      const network = networkTable.get(store, String(error.details.network));
      if (network === undefined) throw error; // the failed transaction was creating the network
      const failure = isFull && orders++ < maxOrders ? await askPlugin(manager, node, network, error) : error;
      if (failure === undefined) continue;
      const failed = attempts.get(network.id) ?? 0;
      const shouldRetry = failed === 0 ? mayRecall() : failed < recallAttempts;
      if (!shouldRetry) throw isFull ? withHolders(store, network, failure) : failure;
      if (failed === 0) await store.transact((transaction) => recallAddresses(transaction, network.id));
      attempts.set(network.id, failed + 1);
    }
    await clock.sleep(recallIntervalMs);
  }
}

/** Asks the IPAM plugin for the missing addresses. Returns undefined on success, or the error. */
async function askPlugin(
  manager: ManagerDeps,
  node: Id | undefined,
  { ipam }: ClusterNetwork,
  error: WeftError,
): Promise<WeftError | undefined> {
  if (ipam === undefined) return error;
  // Callers may have added details of their own, such as which part of a stack failed.
  const shortage = AddressShortage.unwrap().strip().parse(error.details);
  try {
    await manager.pluginLocks.run(`${node} ${ipam.driver}`, () =>
      orderAddresses(manager, ipam.driver, shortage),
    );
    return undefined;
  } catch (cause) {
    // The plugin protocol has no error code for an exhausted pool. Recalling spares cannot help if a specific
    // address was requested.
    if (!isWeftError(cause, "INVALID_DRIVER_RESPONSE") || shortage.chosen.length > 0) throw cause;
    return new WeftError(
      error.code,
      `plugin ${ipam.driver} cannot allocate more addresses in ${shortage.subnet}: ${cause.message}`,
      { cause },
    );
  }
}

function allocate(
  transaction: Transaction,
  { node, network: id, request, features, beforeCommit }: AllocationRequest,
): AddressesResponse {
  const caller = nodeOf(transaction, node);
  const network = networkIn(transaction, id);
  const subnet = parsePrefix(request.Subnet);
  const previous = new Set(assignedTo(transaction, network.id, node, subnet).addresses);
  const assigned = assignAddresses(transaction, network, node, {
    subnet,
    kept: request.Kept.map(parseAddress),
    chosen: request.Chosen.map(parseAddress),
    count: request.Count,
    revision: request.Revision,
    quota: quotaOf(transaction, features, caller, network, subnet),
    mayUse: (owner) => features.some((feature) => feature.mayUseFixed?.(transaction, node, owner)),
  });
  recordExposure(transaction, subnet, assigned, request.Exposed);
  const { addresses, revision } = assigned;
  if (addresses.length > 0) subscribe(transaction, node, network.id);
  const unchanged = addresses.filter((address) => previous.has(address)).length;
  beforeCommit(previous.size + addresses.length - 2 * unchanged);
  return { Addresses: [...addresses], Revision: revision };
}

/** Returns a node's address quota. Workers get half the subnet, plus whatever cluster features need. */
function quotaOf(
  reader: StoreReader,
  features: readonly ClusterFeature[],
  { id, role }: NodeRecord,
  network: ClusterNetwork,
  prefix: Prefix,
): number {
  if (role === "manager") return maxAddresses;
  const { first, last } = rangeOf(network.subnets.find(({ subnet }) => subnet === prefix)?.range ?? prefix);
  const share = Math.max(minQuota, Number((last - first + 1n) / 2n));
  const needed = features.reduce(
    (sum, feature) => sum + (feature.addressesNeeded?.(reader, id, network) ?? 0),
    0,
  );
  return Math.min(maxAddresses, share + needed);
}

/** Adds hints to an out-of-addresses error: which node holds the most, and which nodes aren't ready. */
function withHolders(reader: StoreReader, { id }: ClusterNetwork, cause: WeftError): WeftError {
  const counts = holdersOf(reader, id);
  const [largest] = nodeTable
    .list(reader)
    .toSorted((a, b) => (counts.get(b.id) ?? 0) - (counts.get(a.id) ?? 0));
  const count = largest && counts.get(largest.id);
  if (count === undefined) return cause;
  const notReady = nodeTable
    .list(reader)
    .filter((node) => counts.has(node.id) && statusOf(reader, node.id).state !== "ready")
    .map(
      ({ hostname }) =>
        `. Node ${hostname} is not ready and cannot release its unused addresses. Start or remove it`,
    );
  const holders = `Node ${largest?.hostname} holds the most addresses (${count})${notReady.join("")}`;
  return new WeftError(cause.code, `${cause.message}. ${holders}`, { cause });
}
