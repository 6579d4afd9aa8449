import { addressPart, deepEqual, type Id } from "../../core/index.ts";
import { announcementType } from "../../drivers/index.ts";
import type { Changes, Wanted } from "../../reconciler/index.ts";
import { followBackends } from "../balancing/follow-backends.ts";
import type { Change } from "../balancing/service-plans.ts";
import { type CnmContext, driverOf, endpointOwner, isOnHost, remoteOwner, takeDown } from "../context.ts";
import { driverNetwork } from "../driver-calls.ts";
import { published } from "../names/resolver.ts";
import type { EndpointRecord, NetworkRecord, RemoteRecord } from "../records/records.ts";
import type { Tables } from "../records/tables.ts";

/** News of an endpoint on another host. */
export type RemoteNews =
  | { readonly news: "endpoint"; readonly endpoint: RemoteRecord }
  | { readonly news: "end"; readonly id: Id };

/**
 * Records what other hosts told of their endpoints, and makes this host match. Until the records have changed, this
 * function does not wait, so a sandbox that joins the network at the same time finds the endpoints too. Never rejects:
 * failures are reported as events.
 */
export async function hearOfRemotes(context: CnmContext, news: readonly RemoteNews[]): Promise<void> {
  const records = news.flatMap((one) => record(context, one));
  const changed = new Set(records.map(({ id }) => id));
  if (changed.size === 0) return;
  saveLater(context, changed);
  await applyRemotes(context, [...changed]);
  await followBackends(context, records);
}

/**
 * Hears of the other hosts' endpoints before an endpoint joins a network of the cluster. The overlay driver does that itself, while it
 * gets the host's own addresses. Throws NODE_REMOVED, NETWORK_NOT_FOUND and the errors of a manager.
 */
export async function beginHearing(context: CnmContext, network: NetworkRecord, endpoint: Id): Promise<void> {
  if (isOfOtherDriver(network)) await context.cluster?.hearOf(network.id, endpoint);
}

/** Undoes {@link beginHearing}, also after its error. */
export function endHearing(context: CnmContext, network: NetworkRecord, endpoint: Id): void {
  if (isOfOtherDriver(network)) context.cluster?.leaveNetwork(driverNetwork(network), endpoint);
}

function isOfOtherDriver({ scope, driver }: NetworkRecord): boolean {
  return scope === "global" && driver !== "overlay";
}

/** Each record has a write of its own, so that a record that the store refuses does not keep the others out. */
function saveLater({ store, tables }: CnmContext, ids: Iterable<Id>): void {
  for (const id of ids) store.transactLater((transaction) => tables.remotes.save(transaction, id));
}

/**
 * Makes this host reach all remote endpoints of a network that it has just joined. This is no part of the join's own change, because
 * nothing that another host tells may make a join fail. Never rejects: failures are reported as events.
 */
export function reachRemotes(context: CnmContext, network: Id): Promise<void> {
  return applyRemotes(
    context,
    context.tables.remotes.of(network).map(({ id }) => id),
  );
}

/**
 * Applies the changes of this host's first endpoint in a network, and reaches the remote endpoints. The other hosts hear of the
 * endpoint last: they send to it at once, and this host takes and answers packets only from hosts whose endpoints it has planned.
 * Throws the kernel's errors for `changes`.
 */
export async function applyFirstJoin(
  context: CnmContext,
  { id, network }: EndpointRecord,
  changes: Changes,
): Promise<void> {
  const owner = endpointOwner(id);
  const plan = changes.get(owner) ?? [];
  const unannounced = plan.filter(({ object }) => object.kind !== "held" || object.type !== announcementType);
  await context.reconciler.change(new Map([...changes, [owner, unannounced]]));
  await reachRemotes(context, network);
  await context.reconciler.change(new Map([[owner, plan]]));
}

/** Applies the plans of remote endpoints. If the kernel refuses them, it halves the list until it has found the endpoints at fault. */
async function applyRemotes(context: CnmContext, ids: readonly Id[]): Promise<void> {
  const [first] = ids;
  if (first === undefined) return;
  try {
    const planOf = (id: Id): Change => [remoteOwner(id), remotePlan(context, context.tables.remotes.get(id))];
    await context.reconciler.change(new Map(ids.map(planOf)));
  } catch (error) {
    if (ids.length === 1) {
      context.events.emit({ event: "follow-failed", what: remoteOwner(first), error });
      await takeDown(context, new Map([[remoteOwner(first), []]])); // its former objects could conflict with another endpoint's
      return;
    }
    const half = ids.length >> 1;
    await applyRemotes(context, ids.slice(0, half));
    await applyRemotes(context, ids.slice(half));
  }
}

/** Changes the records of remote endpoints, and returns the records that came or went. */
function record({ tables }: CnmContext, news: RemoteNews): readonly RemoteRecord[] {
  const { remotes } = tables;
  if (news.news === "endpoint") {
    const { endpoint } = news;
    if (deepEqual(remotes.get(endpoint.id), endpoint)) return []; // a node that returns tells everything again
    if (tables.networks.get(endpoint.network) === undefined || isLocal(tables, endpoint)) return [];
    // An address moves to another host faster than the news of its former endpoint's end.
    const former = remotes.sharing(endpoint.network, endpoint);
    for (const { id } of former) remotes.remove(id);
    remotes.set(endpoint);
    return [...former, endpoint];
  }
  const known = remotes.get(news.id);
  if (known === undefined) return [];
  remotes.remove(known.id);
  return [known];
}

/** Whether an endpoint of this host has one of the remote endpoint's addresses, or its MAC address. */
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
 * Deletes the records of remote endpoints with the addresses of an endpoint that has joined on this host: no other host can still have
 * them. Returns the changes that remove their objects. The caller applies them in the same tick.
 */
export function deleteReplacedRemotes(context: CnmContext, endpoint: EndpointRecord): Change[] {
  const { network, addresses, macAddress } = endpoint;
  const { remotes } = context.tables;
  const own = { addresses: addresses.map(({ address }) => addressPart(address)), macAddress };
  const replaced = remotes.sharing(network, own);
  const former = replaced.map(({ id }) => id);
  for (const id of former) remotes.remove(id);
  if (former.length > 0) queueMicrotask(() => void followBackends(context, replaced)); // after the caller's change
  saveLater(context, former);
  return former.map((id): Change => [remoteOwner(id), []]);
}

/** Returns what changes for remote endpoints when endpoints of this host have left `networks`. */
export function remotesAfterLeave(context: CnmContext, networks: readonly Id[]): Change[] {
  const left = networks.filter((network) => !isOnHost(context, network));
  return left.flatMap((network) => context.tables.remotes.of(network)).map(({ id }) => [remoteOwner(id), []]);
}

/**
 * Returns the objects by which this host reaches an endpoint on another one, and its names. Returns nothing if there is no
 * such endpoint any more, or if this host has no endpoint of the network itself.
 */
export function remotePlan(context: CnmContext, remote: RemoteRecord | undefined): readonly Wanted[] {
  const network = remote && context.tables.networks.get(remote.network);
  if (remote === undefined || network === undefined || !isOnHost(context, network.id)) return [];
  const { cluster, tables } = driverOf(context, network.driver);
  const { entry, macAddress, vtep } = remote;
  if (entry !== undefined) return tables?.planEntry(driverNetwork(network), entry, vtep) ?? [];
  const path =
    (macAddress && cluster?.planRemoteEndpoint(driverNetwork(network), { ...remote, macAddress })) ?? [];
  if (remote.silent === true || remote.names.length === 0) return path;
  const { id, names, addresses } = remote;
  return [
    ...path,
    { object: published({ of: "remote", network: network.id, endpoint: id, names, addresses }) },
  ];
}
