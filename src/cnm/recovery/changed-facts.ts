import type { Id } from "../../core/index.ts";
import type { OwnerId, Wanted } from "../../reconciler/index.ts";
import { type CnmContext, driverOf, endpointOwner, isOnHost, networkOwner } from "../context.ts";
import { driverNetwork } from "../driver-calls.ts";
import { endpointPlan, networkPlan } from "../plans.ts";
import type { EndpointRecord, NetworkRecord } from "../records/records.ts";

/**
 * Asks the drivers whether host facts in the networks' records have changed, such as the MTU of a parent link, and
 * records the new ones. Does not change any plan. Throws KernelError if the host cannot be read, and STORE.
 */
export async function recordChangedFacts(context: CnmContext): Promise<void> {
  await record(context, changedNetworks(context));
}

async function record({ tables, store }: CnmContext, changed: readonly NetworkRecord[]): Promise<void> {
  if (changed.length === 0) return;
  await store.transact((transaction) => {
    for (const { id, answer } of changed)
      tables.networks.change(transaction, id, (current) => ({ ...current, answer }));
  });
  for (const network of changed) tables.networks.set(network);
}

/**
 * Like {@link recordChangedFacts}, but also updates what the networks and their endpoints want. It does not change the
 * host: the differences become drift. Networks that share a link are updated together, because they must want the same
 * settings for it.
 */
export async function stageChangedFacts(context: CnmContext): Promise<void> {
  await updateChanged(context, "later");
}

/**
 * Updates the facts of a network before an endpoint joins it, if they may have changed unnoticed. Otherwise the kernel
 * would refuse the endpoint's interface, for example after the parent's MTU has changed. Changes of the networks' own
 * links, such as a VLAN link, are applied to the host; the links of other endpoints are left to the next repair. The
 * caller must hold no lock. Returns undefined if nothing has changed, so that the caller does not have to wait. Throws
 * KernelError if the host cannot be read, and STORE.
 */
export function updateNetworkFacts(context: CnmContext, id: Id): Promise<void> | undefined {
  const network = context.tables.networks.get(id);
  if (network === undefined || network.configOnly || network.answer === undefined) return undefined;
  const driver = driverOf(context, network.driver);
  // A network that spans hosts comes to this host with its first endpoint. All other networks without a parent link are
  // updated when the host's links change.
  const isComing = driver.capabilities.scope === "global" && !isOnHost(context, id);
  if (!isComing && driver.underlay?.parentUse?.(driverNetwork(network)) === undefined) return undefined;
  return withChangedFacts(context, network) === undefined ? undefined : updateChanged(context, "now");
}

/** Whether to apply the changes of the networks' own links to the host now, or leave them to the next repair. */
type When = "now" | "later";

async function updateChanged(context: CnmContext, when: When): Promise<void> {
  let done = false;
  while (!done)
    done = await updateWithLocks(context, new Set(changedNetworks(context).map(({ id }) => id)), when);
}

/** The lock for calls that create networks of native drivers. Each of them checks all existing networks. */
export const nativeDriversLock = "native drivers";

/** Updates the given networks while it holds their locks. Returns false if other networks have changed too. */
async function updateWithLocks(context: CnmContext, ids: ReadonlySet<Id>, when: When): Promise<boolean> {
  if (ids.size === 0) return true;
  const { locks } = context;
  // This lock is taken last. While it is held, nobody can create another network that shares a link with these.
  let work = () => locks.run(nativeDriversLock, () => updateLocked(context, ids, when));
  // All code that takes several locks of networks takes them in the order of the ids.
  for (const id of [...ids].sort().reverse()) {
    const inner = work;
    work = () => locks.run(networkOwner(id), inner);
  }
  return work();
}

async function updateLocked(context: CnmContext, locked: ReadonlySet<Id>, when: When): Promise<boolean> {
  const changed = changedNetworks(context);
  if (changed.some(({ id }) => !locked.has(id))) return false;
  await record(context, changed);
  const own = (): readonly [OwnerId, readonly Wanted[]][] =>
    changed.map((network) => [networkOwner(network.id), networkPlan(context, network)]);
  const joined = (): readonly [OwnerId, readonly Wanted[]][] =>
    changed
      .flatMap(({ id }) => joinedEndpoints(context, id))
      .map((endpoint) => [endpointOwner(endpoint.id), endpointPlan(context, endpoint)]);
  await context.reconciler.stageAfterPending(() => new Map([...own(), ...joined()]));
  // A failure leaves drift. The endpoint that joins then gets an error of its own.
  if (when === "now") await context.reconciler.change(new Map(own())).catch(() => {});
  return true;
}

function changedNetworks(context: CnmContext): readonly NetworkRecord[] {
  return [...context.tables.networks.all()].flatMap((network) => withChangedFacts(context, network) ?? []);
}

/** Returns the network with its driver's new facts, or undefined if they have not changed. */
function withChangedFacts(context: CnmContext, network: NetworkRecord): NetworkRecord | undefined {
  if (network.state === "deleting" || network.configOnly || network.answer === undefined) return undefined;
  const answer = driverOf(context, network.driver).refreshAnswer?.(driverNetwork(network));
  return answer === undefined ? undefined : { ...network, answer };
}

function joinedEndpoints({ tables }: CnmContext, network: Id): readonly EndpointRecord[] {
  return [...tables.endpoints.all()].filter(
    (endpoint) =>
      endpoint.network === network &&
      endpoint.state !== "deleting" &&
      endpoint.join?.answer !== undefined &&
      endpoint.join.leaving !== true,
  );
}
