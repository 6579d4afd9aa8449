import { addressPart, deepEqual, type Id } from "../../../core/index.ts";
import type { Changes } from "../../../linux/reconciler/index.ts";
import { announcementType } from "../../drivers/index.ts";
import { syncBackends } from "../commit/sync-backends.ts";
import { type CnmContext, takeDown } from "../context/context.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, remoteOwner } from "../plans/owners.ts";
import { remotePlan } from "../plans/remote-plan.ts";
import type { PlanChange } from "../plans/services/service-plans.ts";
import { isOnHost } from "../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, RemoteRecord } from "../records/records.ts";
import type { Tables } from "../records/tables.ts";

/** An update about an endpoint on another host. */
export type RemoteUpdate =
  | { readonly kind: "endpoint"; readonly endpoint: RemoteRecord }
  | { readonly kind: "end"; readonly id: Id };

/**
 * Records endpoint updates from other hosts and applies them locally. The records are updated synchronously,
 * so a sandbox joining the network concurrently also sees the endpoints. Never rejects: failures are reported
 * as events.
 */
export async function updateRemotes(context: CnmContext, incoming: readonly RemoteUpdate[]): Promise<void> {
  const records = incoming.flatMap((one) => recordUpdate(context, one));
  const changed = new Set(records.map(({ id }) => id));
  if (changed.size === 0) return;
  saveLater(context, changed);
  await applyRemotes(context, [...changed]);
  await syncBackends(context, records);
}

/**
 * Subscribes to remote endpoint updates before an endpoint joins a cluster network. The overlay driver
 * subscribes on its own when it allocates this host's addresses. Throws NODE_REMOVED, NETWORK_NOT_FOUND, or
 * an error from the manager.
 */
export async function watchRemotes(context: CnmContext, network: NetworkRecord, endpoint: Id): Promise<void> {
  if (isGlobalNonOverlay(network)) await context.cluster?.subscribe(network.id, endpoint);
}

/** Undoes {@link watchRemotes}. Safe to call even if that failed. */
export function unwatchRemotes(context: CnmContext, network: NetworkRecord, endpoint: Id): void {
  if (isGlobalNonOverlay(network)) context.cluster?.leaveNetwork(driverNetwork(network), endpoint);
}

function isGlobalNonOverlay({ scope, driver }: NetworkRecord): boolean {
  return scope === "global" && driver !== "overlay";
}

/**
 * Saves remote endpoints in the background. Each is written separately, so that one bad record can't block
 * the others.
 */
function saveLater({ store, tables }: CnmContext, ids: Iterable<Id>): void {
  for (const id of ids) store.transactLater((transaction) => tables.remotes.save(transaction, id));
}

/**
 * Programs all remote endpoints of a network that this host has just joined. Kept separate from the join
 * itself so that data from another host can never make a join fail. Never rejects: failures are reported as
 * events.
 */
export function programRemotes(context: CnmContext, network: Id): Promise<void> {
  return applyRemotes(
    context,
    context.tables.remotes.of(network).map(({ id }) => id),
  );
}

/**
 * Connects this host's first endpoint on a network and programs the routes to remote endpoints. The new
 * endpoint is announced last, because peers start sending to it immediately and this host drops traffic from
 * peers it hasn't programmed yet. Throws kernel errors from applying `changes`.
 */
export async function applyFirstJoin(
  context: CnmContext,
  { id, network }: EndpointRecord,
  changes: Changes,
): Promise<void> {
  const owner = endpointOwner(id);
  const plan = changes.get(owner) ?? [];
  const unannounced = plan.filter(
    ({ object }) => object.kind !== "resource" || object.type !== announcementType,
  );
  await context.reconciler.change(new Map([...changes, [owner, unannounced]]));
  await programRemotes(context, network);
  await context.reconciler.change(new Map([[owner, plan]]));
}

/** Programs remote endpoints in the kernel. On an error, bisects the list to isolate the bad ones. */
async function applyRemotes(context: CnmContext, ids: readonly Id[]): Promise<void> {
  const [first] = ids;
  if (first === undefined) return;
  try {
    const planOf = (id: Id): PlanChange => [
      remoteOwner(id),
      remotePlan(context, context.tables.remotes.get(id)),
    ];
    await context.reconciler.change(new Map(ids.map(planOf)));
  } catch (error) {
    if (ids.length === 1) {
      context.events.emit({ event: "follow-failed", what: remoteOwner(first), error });
      await takeDown(context, new Map([[remoteOwner(first), []]])); // its old objects could conflict with another endpoint's
      return;
    }
    const half = ids.length >> 1;
    await applyRemotes(context, ids.slice(0, half));
    await applyRemotes(context, ids.slice(half));
  }
}

/** Applies one update to the remote endpoint table and returns the added and removed records. */
function recordUpdate({ tables }: CnmContext, incoming: RemoteUpdate): readonly RemoteRecord[] {
  const { remotes } = tables;
  if (incoming.kind === "endpoint") {
    const { endpoint } = incoming;
    if (deepEqual(remotes.get(endpoint.id), endpoint)) return []; // a rejoining node resends everything
    if (tables.networks.get(endpoint.network) === undefined || isLocal(tables, endpoint)) return [];
    // An address can be reused on another host before we learn that its old endpoint is gone.
    const previous = remotes.sharing(endpoint.network, endpoint);
    for (const { id } of previous) remotes.remove(id);
    remotes.set(endpoint);
    return [...previous, endpoint];
  }
  const known = remotes.get(incoming.id);
  if (known === undefined) return [];
  remotes.remove(known.id);
  return [known];
}

/** Whether a local endpoint shares an IP or MAC address with the remote endpoint. */
function isLocal(tables: Tables, { network, addresses, macAddress }: RemoteRecord): boolean {
  return [...tables.endpointsOf(network).values()].some((id) => {
    const local = tables.endpoints.get(id);
    return (
      (macAddress !== undefined && local?.macAddress === macAddress) ||
      local?.addresses.some(({ address }) => addresses.includes(addressPart(address))) === true
    );
  });
}

/**
 * Deletes remote endpoint records that share an address with a newly joined local endpoint, since they must
 * be stale. Returns the changes that remove their objects, which the caller must apply in the same tick.
 */
export function deleteReplacedRemotes(context: CnmContext, endpoint: EndpointRecord): PlanChange[] {
  const { network, addresses, macAddress } = endpoint;
  const { remotes } = context.tables;
  const own = { addresses: addresses.map(({ address }) => addressPart(address)), macAddress };
  const replaced = remotes.sharing(network, own);
  const previous = replaced.map(({ id }) => id);
  for (const id of previous) remotes.remove(id);
  if (previous.length > 0) queueMicrotask(() => void syncBackends(context, replaced)); // after the caller's change
  saveLater(context, previous);
  return previous.map((id): PlanChange => [remoteOwner(id), []]);
}

/** Returns the changes that remove remote endpoints on networks that this host has left. */
export function remotesAfterLeave(context: CnmContext, networks: readonly Id[]): PlanChange[] {
  const left = networks.filter((network) => !isOnHost(context, network));
  return left.flatMap((network) => context.tables.remotes.of(network)).map(({ id }) => [remoteOwner(id), []]);
}
