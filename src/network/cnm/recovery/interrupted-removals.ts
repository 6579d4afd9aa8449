import type { Id } from "../../../core/index.ts";
import type { Changes, SyncOptions, SyncResult, Wanted } from "../../../linux/reconciler/index.ts";
import type { CnmContext } from "../context/context.ts";
import { finishEndpointLater } from "../endpoints/remove-endpoint.ts";
import { finishNetworkLater } from "../networks/delete-network.ts";
import { inGatewayOrder } from "../plans/default-route.ts";
import { endpointPlan } from "../plans/endpoint-plan.ts";
import { networkPlan } from "../plans/network-plan.ts";
import { endpointOwner, networkOwner, sandboxOwner } from "../plans/owners.ts";
import { portsPlan } from "../plans/ports/ports-plan.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { attachmentsOf, type EndpointAttachment } from "../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { finishSandboxLater } from "../sandboxes/delete-sandbox.ts";

/** Serializes full host reconciliation, which runs at startup and during repairs. */
export const hostLock = "host";

/** A deletion or disconnect that a crash or an error left unfinished. */
interface InterruptedRemoval {
  /** Owner IDs of the objects to remove. Also used as background job keys. */
  readonly owners: readonly string[];
  /** The desired state before the removal started, which lists the objects to tear down. */
  readonly wanted: Changes;
  /** Finishes the removal in the background once `removed` resolves. */
  readonly finish: (removed: Promise<void>) => void;
}

/** The result of a host sync that also resumed interrupted removals. */
export interface Resumed extends SyncResult {
  /** Keys of the background jobs that are finishing the removals. */
  readonly pending: readonly string[];
}

/**
 * Reconciles the host with the records and resumes interrupted removals, except those still running in the
 * background. The caller must hold {@link hostLock}.
 */
export async function resume(
  context: CnmContext,
  options: Pick<SyncOptions, "repeatEffectsOf"> = {},
): Promise<Resumed> {
  const removals = interruptedRemovals(context).filter(({ owners }) =>
    owners.every((owner) => !context.background.has(owner)),
  );
  const interrupted = removals.map(({ wanted }) => wanted);
  const synced = await context.reconciler.sync({ ...options, interrupted });
  // A lost IPsec state must not be recreated with the same key, so the cluster has to rekey.
  if (synced.unrepaired.some((one) => context.reconciler.desired.get(one)?.object.kind === "ipsec-state"))
    context.events.emit({ event: "states-lost" });
  for (const [i, { finish }] of removals.entries()) {
    const applied = synced.tornDown[i];
    if (applied !== undefined) finish(applied.removed);
  }
  return { ...synced, pending: removals.flatMap(({ owners }) => owners) };
}

/** Lists interrupted removals in the order they must finish: endpoints before their network. */
function interruptedRemovals(context: CnmContext): readonly InterruptedRemoval[] {
  const { networks, endpoints, sandboxes } = context.tables;
  const separate: EndpointRecord[] = [];
  const bySandbox = new Map<Id, EndpointRecord[]>();
  for (const sandbox of sandboxes.all()) if (sandbox.state === "deleting") bySandbox.set(sandbox.id, []);
  for (const endpoint of endpoints.all()) {
    if (endpoint.state !== "deleting" && endpoint.join?.leaving !== true) continue;
    const group = endpoint.join === undefined ? separate : (bySandbox.get(endpoint.join.sandbox) ?? separate);
    group.push(endpoint);
  }
  return [
    ...separate.map((endpoint) => endpointRemoval(context, endpoint)),
    ...[...bySandbox].flatMap(([id, own]) => {
      const sandbox = sandboxes.get(id);
      return sandbox === undefined ? [] : [sandboxRemoval(context, sandbox, own)];
    }),
    ...[...networks.all()]
      .filter(({ state }) => state === "deleting")
      .map((network) => networkRemoval(context, network)),
  ];
}

function endpointRemoval(context: CnmContext, endpoint: EndpointRecord): InterruptedRemoval {
  const owner = endpointOwner(endpoint.id);
  const wanted = [
    ...planOrEmpty(() => endpointPlan(context, endpoint)),
    ...planOrEmpty(() => publishedBefore(context, endpoint)),
  ];
  return {
    owners: [owner],
    wanted: new Map([[owner, wanted]]),
    finish: (removed) => finishEndpointLater(context, endpoint.id, removed),
  };
}

/** Recomputes the port publishing objects that the sandbox had while this endpoint was connected. */
function publishedBefore(context: CnmContext, endpoint: EndpointRecord): readonly Wanted[] {
  const { join } = endpoint;
  const network = context.tables.networks.get(endpoint.network);
  const sandbox = join === undefined ? undefined : context.tables.sandboxes.get(join.sandbox);
  if (join?.published === undefined || network === undefined || sandbox === undefined) return [];
  const attachments = inGatewayOrder([...attachmentsOf(context, sandbox.id), { endpoint, network }]);
  return portsPlan(context, sandbox, join.published, attachments);
}

function sandboxRemoval(
  context: CnmContext,
  sandbox: SandboxRecord,
  endpoints: readonly EndpointRecord[],
): InterruptedRemoval {
  const attachments = endpoints.flatMap((endpoint): EndpointAttachment[] => {
    const network = context.tables.networks.get(endpoint.network);
    return network === undefined || endpoint.state !== "deleting" ? [] : [{ endpoint, network }];
  });
  const ids = endpoints.map(({ id }) => id);
  const wanted = new Map([
    [sandboxOwner(sandbox.id), planOrEmpty(() => sandboxPlan(context, sandbox, attachments))],
  ]);
  for (const endpoint of endpoints)
    wanted.set(
      endpointOwner(endpoint.id),
      planOrEmpty(() => endpointPlan(context, endpoint)),
    );
  return {
    owners: [...wanted.keys()],
    wanted,
    finish: (removed) => finishSandboxLater(context, sandbox.id, ids, removed),
  };
}

function networkRemoval(context: CnmContext, network: NetworkRecord): InterruptedRemoval {
  const owner = networkOwner(network.id);
  return {
    owners: [owner],
    wanted: new Map([[owner, planOrEmpty(() => networkPlan(context, network))]]),
    finish: (removed) => finishNetworkLater(context, network.id, removed),
  };
}

/**
 * Recomputes an old plan. Returns an empty plan on failure: a plan that can't be computed was never applied,
 * so there is nothing to remove.
 */
function planOrEmpty(plan: () => readonly Wanted[]): readonly Wanted[] {
  try {
    return plan();
  } catch {
    return [];
  }
}
