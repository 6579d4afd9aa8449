import type { Id } from "../../../core/index.ts";
import { syncBackends } from "../commit/sync-backends.ts";
import type { CnmContext } from "../context/context.ts";
import { withAllLocks } from "../context/locks.ts";
import { endpointPlan } from "../plans/endpoint-plan.ts";
import { endpointOwner, sandboxOwner } from "../plans/owners.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { asServing, clientPlans } from "../plans/services/service-plans.ts";
import { attachmentsOf, networkOf, sandboxOf } from "../records/lookups.ts";
import { checkName } from "../records/names.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";

/**
 * Replaces the records of a sandbox and all its endpoints, and reconciles the host. The caller must hold all
 * their locks. On failure, the previous records are restored.
 */
export async function changeSandbox(
  context: CnmContext,
  sandbox: SandboxRecord,
  endpoints: readonly EndpointRecord[],
): Promise<void> {
  const { id } = sandbox;
  const previous = [sandboxOf(context, id), context.tables.endpointsIn(id)] as const;
  await saveRecords(context, sandbox, endpoints);
  try {
    await context.reconciler.change(
      new Map([
        [sandboxOwner(id), sandboxPlan(context, sandbox, attachmentsOf(context, id))],
        ...endpoints.map((one) => [endpointOwner(one.id), endpointPlan(context, one)] as const),
        ...endpoints.flatMap((one) => clientPlans(context, one)),
      ]),
    );
  } catch (error) {
    await saveRecords(context, ...previous);
    throw error;
  }
  // An engine's task may already be a backend when weft finds out that it has no IPv6.
  await syncBackends(context, endpoints.filter(({ join }) => join?.isIpv6Disabled).map(asServing));
}

async function saveRecords(
  { store, tables }: CnmContext,
  sandbox: SandboxRecord,
  endpoints: readonly EndpointRecord[],
): Promise<void> {
  await store.transact((transaction) => {
    tables.sandboxes.put(transaction, sandbox);
    for (const endpoint of endpoints) tables.endpoints.put(transaction, endpoint);
  });
  tables.sandboxes.set(sandbox);
  for (const endpoint of endpoints) tables.setEndpoint(endpoint);
}

/**
 * Renames a sandbox and all its endpoints, rolling back on failure. Throws INVALID_NAME, SANDBOX_EXISTS,
 * ENDPOINT_EXISTS or SANDBOX_NOT_FOUND.
 */
export async function renameSandbox(context: CnmContext, id: Id, name: string): Promise<void> {
  const { tables } = context;
  checkName("container", name);
  return withAllLocks(context, id, async (endpoints) => {
    const sandbox = sandboxOf(context, id);
    if (sandbox.containerId === name) return;
    tables.claimContainer(name, id);
    const claimed: EndpointRecord[] = [];
    try {
      for (const endpoint of endpoints.filter((one) => one.name !== name)) {
        tables.claimEndpointName(networkOf(context, endpoint.network), name, endpoint.id);
        claimed.push(endpoint);
      }
      const renamed = endpoints.map((endpoint) => ({ ...endpoint, name }));
      await changeSandbox(context, { ...sandbox, containerId: name }, renamed);
    } catch (error) {
      tables.freeContainer(name, id);
      for (const { network } of claimed) tables.freeEndpointName(network, name);
      throw error;
    }
    tables.freeContainer(sandbox.containerId, id);
    for (const endpoint of claimed) tables.freeEndpointName(endpoint.network, endpoint.name);
  });
}
