import { type Id, isWeftError } from "../../../core/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import { syncBackends } from "../commit/sync-backends.ts";
import { type CnmContext, removedAfter, takeDown } from "../context/context.ts";
import { withAllLocks } from "../context/locks.ts";
import { moveGateway } from "../endpoints/gateway.ts";
import { remotesAfterLeave } from "../endpoints/remote-endpoints.ts";
import { finishEndpointLater } from "../endpoints/remove-endpoint.ts";
import { inGatewayOrder } from "../plans/default-route.ts";
import { endpointOwner, sandboxOwner } from "../plans/owners.ts";
import { asServing, clientPlans } from "../plans/services/service-plans.ts";
import { attachmentsOf, sandboxOf } from "../records/lookups.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";

export interface DeletionOptions {
  /** Set when rolling back a failed create. The deletion then proceeds even if the disk is full. */
  readonly isRollback?: boolean;
}

/**
 * Deletes a sandbox and all its endpoints. Resolves once they are no longer visible; the namespace is removed
 * in the background. A committed deletion always completes, at the next startup if necessary. Throws
 * SANDBOX_NOT_FOUND.
 */
export async function deleteSandbox(
  context: CnmContext,
  id: Id,
  options: DeletionOptions = {},
): Promise<void> {
  const { followed: synced } = await withAllLocks(context, id, async (endpoints) => {
    const previous = inGatewayOrder(attachmentsOf(context, id));
    const leaving = await recordDeletion(context, sandboxOf(context, id), endpoints, options);
    const networks = [...new Set(leaving.map(({ network }) => network))];
    const changes = new Map<string, readonly Wanted[]>([
      [sandboxOwner(id), []],
      ...leaving.flatMap((endpoint) => clientPlans(context, endpoint)),
      ...remotesAfterLeave(context, networks),
    ]);
    for (const endpoint of leaving) changes.set(endpointOwner(endpoint.id), []);
    const takenDown = takeDown(context, changes);
    // Notify the drivers of the gateway change before calling their leave().
    const withdrawn = takenDown
      .then(() => moveGateway(context, previous, []))
      .catch((error: unknown) => reportRemovalFailure(context, id, error));
    const ids = leaving.map((endpoint) => endpoint.id);
    // A task's address must not be reused while any sandbox still load balances to it.
    const synced = syncBackends(context, leaving.map(asServing));
    finishSandboxLater(context, id, ids, removedAfter(Promise.all([withdrawn, synced]), takenDown));
    await withdrawn;
    return { followed: synced };
  });
  await synced; // outside the locks, because it updates every sandbox on the networks
}

/**
 * Marks a sandbox and its endpoints as `deleting` and returns the updated endpoint records. This hides them
 * from users but leaves their kernel objects in place.
 */
export async function recordDeletion(
  context: CnmContext,
  { id, ...previous }: SandboxRecord,
  endpoints: readonly EndpointRecord[],
  { isRollback = false }: DeletionOptions = {},
): Promise<readonly EndpointRecord[]> {
  const { store, tables } = context;
  const sandbox: SandboxRecord = { ...previous, id, state: "deleting" };
  const leaving = endpoints.map(
    (endpoint): EndpointRecord => ({
      ...endpoint,
      state: "deleting",
      join: endpoint.join === undefined ? undefined : { ...endpoint.join, leaving: true },
    }),
  );
  try {
    await store.transact((transaction) => {
      tables.sandboxes.put(transaction, sandbox);
      for (const endpoint of leaving) tables.endpoints.put(transaction, endpoint);
    });
  } catch (error) {
    if (!isRollback || !isWeftError(error, "DISK_FULL")) throw error;
    store.transactLater((transaction) => {
      tables.sandboxes.putDeleting(transaction, id);
      for (const endpoint of leaving) tables.endpoints.putDeleting(transaction, endpoint.id);
    });
  }
  tables.sandboxes.set(sandbox);
  context.lostPorts.delete(id);
  tables.freeContainer(sandbox.containerId, id);
  for (const endpoint of leaving) {
    tables.setEndpoint(endpoint);
    tables.freeEndpointName(endpoint.network, endpoint.name);
  }
  return leaving;
}

/**
 * Finishes deleting a sandbox and its endpoints in the background. Waits for `removed`, which resolves once
 * their objects are gone from the kernel.
 */
export function finishSandboxLater(
  context: CnmContext,
  id: Id,
  endpoints: readonly Id[],
  removed: Promise<void>,
): void {
  for (const endpoint of endpoints) finishEndpointLater(context, endpoint, removed);
  context.background.start(sandboxOwner(id), async () => {
    await removed;
    await eraseSandbox(context, id);
  });
}

async function eraseSandbox({ store, tables, policyState }: CnmContext, id: Id): Promise<void> {
  await store.transact((transaction) => tables.sandboxes.delete(transaction, id));
  tables.sandboxes.remove(id);
  policyState.lookups.delete(id);
}

function reportRemovalFailure(context: CnmContext, id: Id, error: unknown): void {
  context.events.emit({ event: "removal-failed", what: sandboxOwner(id), error });
}
