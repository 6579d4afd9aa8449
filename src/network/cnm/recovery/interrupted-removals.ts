import type { Id } from "../../../core/index.ts";
import type { Applied, Changes, SyncOptions, SyncResult, Wanted } from "../../../linux/reconciler/index.ts";
import { finishLater, type RecoveryContext } from "../context/context.ts";
import { finishEndpoint } from "../endpoints/remove-endpoint.ts";
import { finishNetwork } from "../networks/delete-network.ts";
import { inGatewayOrder } from "../plans/default-route.ts";
import { endpointPlan } from "../plans/endpoint-plan.ts";
import { networkPlan } from "../plans/network-plan.ts";
import { endpointOwner, networkOwner, sandboxOwner } from "../plans/owners.ts";
import { portsPlan } from "../plans/ports/ports-plan.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { isDeleted } from "../records/endpoint-state.ts";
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
  /** Finishes the removal in the background once the objects are gone. */
  readonly finish: (tornDown: Promise<Applied>) => void;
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
  context: RecoveryContext,
  options: Omit<SyncOptions, "interrupted"> = {},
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
    if (applied !== undefined) finish(Promise.resolve(applied));
  }
  return { ...synced, pending: removals.flatMap(({ owners }) => owners) };
}

/** Lists interrupted removals in the order they must finish: endpoints before their network. */
function interruptedRemovals(context: RecoveryContext): readonly InterruptedRemoval[] {
  const { networks, endpoints, sandboxes } = context.tables;
  const separate: EndpointRecord[] = [];
  const bySandbox = new Map<Id, EndpointRecord[]>();
  for (const sandbox of sandboxes.all()) if (sandbox.state === "deleting") bySandbox.set(sandbox.id, []);
  for (const endpoint of endpoints.all()) {
    if (endpoint.state !== "deleting" && endpoint.state !== "leaving") continue;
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

function endpointRemoval(context: RecoveryContext, endpoint: EndpointRecord): InterruptedRemoval {
  const owner = endpointOwner(endpoint.id);
  const wanted = [
    ...planOrEmpty(() => endpointPlan(context, endpoint)),
    ...planOrEmpty(() => publishedBefore(context, endpoint)),
  ];
  return {
    owners: [owner],
    wanted: new Map([[owner, wanted]]),
    finish: (tornDown) => finishLater(context, owner, tornDown, () => finishEndpoint(context, endpoint.id)),
  };
}

/** Recomputes the port publishing objects that the sandbox had while this endpoint was connected. */
function publishedBefore(context: RecoveryContext, endpoint: EndpointRecord): readonly Wanted[] {
  if (endpoint.state !== "leaving") return [];
  const { join, published } = endpoint;
  const network = context.tables.networks.get(endpoint.network);
  const sandbox = join === undefined ? undefined : context.tables.sandboxes.get(join.sandbox);
  if (published === undefined || network === undefined || sandbox === undefined) return [];
  const attachments = inGatewayOrder([...attachmentsOf(context, sandbox.id), { endpoint, network }]);
  return portsPlan(context, sandbox, published, attachments);
}

function sandboxRemoval(
  context: RecoveryContext,
  sandbox: SandboxRecord,
  endpoints: readonly EndpointRecord[],
): InterruptedRemoval {
  const attachments = endpoints.flatMap((endpoint): EndpointAttachment[] => {
    const network = context.tables.networks.get(endpoint.network);
    return network === undefined || !isDeleted(endpoint) ? [] : [{ endpoint, network }];
  });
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
    finish: (tornDown) => finishSandboxLater(context, sandbox.id, endpoints, tornDown),
  };
}

function networkRemoval(context: RecoveryContext, network: NetworkRecord): InterruptedRemoval {
  const owner = networkOwner(network.id);
  return {
    owners: [owner],
    wanted: new Map([[owner, planOrEmpty(() => networkPlan(context, network))]]),
    finish: (tornDown) => finishLater(context, owner, tornDown, () => finishNetwork(context, network.id)),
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
