import { addressPart, type Id, runAll, WeftError } from "../../../core/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import { deleteLease, endpointLeases } from "../../ipam/index.ts";
import { applyPolicies, applySandbox } from "../commit/apply.ts";
import { syncBackends } from "../commit/sync-backends.ts";
import { type CnmContext, ipamDriverOf, removedAfter, takeDown } from "../context/context.ts";
import { callDriver } from "../context/driver-calls.ts";
import { withLocks } from "../context/locks.ts";
import { inGatewayOrder } from "../plans/default-route.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, networkOwner, sandboxOwner } from "../plans/owners.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { asServing, clientPlans } from "../plans/services/service-plans.ts";
import { driverOf } from "../plans/view.ts";
import { dropStaleLostPorts, type Rebinding, rebind } from "../published-ports/port-bindings.ts";
import { attachmentsOf, type EndpointAttachment, endpointOf, sandboxOf } from "../records/lookups.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { moveGateway, newGatewayRecord, putGatewayPending, revokeGateway } from "./gateway.ts";
import { remotesAfterLeave, unwatchRemotes } from "./remote-endpoints.ts";

/**
 * Disconnects an endpoint from its sandbox. Resolves once its DNS names are withdrawn; the interface is
 * removed in the background. A committed disconnect always completes, at the next startup if necessary.
 * Throws ENDPOINT_NOT_JOINED.
 */
export async function disconnect(
  context: CnmContext,
  endpoint: Pick<EndpointRecord, "id" | "network">,
): Promise<void> {
  const { join } = endpointOf(context, endpoint.id);
  if (join === undefined || join.leaving === true) throw notJoined(endpoint.id);
  const { followed: synced } = await withLocks(context, endpoint.network, join.sandbox, async () => {
    const record = endpointOf(context, endpoint.id);
    if (record.join === undefined || record.join.leaving === true) throw notJoined(endpoint.id);
    const sandbox = sandboxOf(context, record.join.sandbox);
    const previous = inGatewayOrder(attachmentsOf(context, sandbox.id));
    const published = sandbox.bindings.length === 0 ? undefined : sandbox.bindings;
    const leaving: EndpointRecord = { ...record, join: { ...record.join, leaving: true, published } };
    const rest = attachmentsOf(context, sandbox.id).filter(({ endpoint }) => endpoint.id !== record.id);
    const next = newGatewayRecord(context, previous, inGatewayOrder(rest));
    const { sandbox: bound, undo } = await rebindWithout(context, sandbox, rest);
    try {
      await context.store.transact((transaction) => {
        context.tables.endpoints.put(transaction, leaving);
        if (next !== undefined) putGatewayPending(context, transaction, next);
        if (bound !== sandbox) context.tables.sandboxes.put(transaction, bound);
      });
    } catch (error) {
      undo();
      await republish(context, sandbox);
      throw error;
    }
    context.tables.setEndpoint(leaving);
    if (next !== undefined) context.tables.setEndpoint(next);
    context.tables.sandboxes.set(bound);
    dropStaleLostPorts(context.lostPorts, bound);
    const changes = new Map<string, readonly Wanted[]>([
      [sandboxOwner(sandbox.id), sandboxPlan(context, bound, attachmentsOf(context, sandbox.id))],
      [endpointOwner(record.id), []],
      ...clientPlans(context, leaving),
      ...remotesAfterLeave(context, [record.network]),
    ]);
    const takenDown = takeDown(context, changes);
    const current = inGatewayOrder(attachmentsOf(context, sandbox.id));
    // Notify the driver of the gateway change before calling its leave().
    const withdrawn = takenDown
      .then(() => moveGateway(context, previous, current))
      .catch((error: unknown) =>
        context.events.emit({ event: "removal-failed", what: endpointOwner(record.id), error }),
      );
    // A task's address must not be reused while any sandbox still load balances to it.
    const synced = syncBackends(context, [asServing(leaving)]);
    finishEndpointLater(context, record.id, removedAfter(Promise.all([withdrawn, synced]), takenDown));
    await withdrawn;
    return { followed: synced };
  });
  await synced; // outside the lock, because it updates every sandbox on the network
}

/**
 * Updates a sandbox's port bindings when it loses an endpoint, since its ports may move to another network.
 * If a new port cannot be allocated, emits an event and keeps the current bindings so that the disconnect can
 * proceed.
 */
async function rebindWithout(
  context: CnmContext,
  sandbox: SandboxRecord,
  rest: readonly EndpointAttachment[],
): Promise<Rebinding> {
  try {
    return await rebind(context, sandbox, rest);
  } catch (error) {
    context.events.emit({ event: "port-lost", what: sandboxOwner(sandbox.id), error });
    return { sandbox, undo: () => {} };
  }
}

/** Restores a sandbox's published ports after a failed disconnect, which may have removed some. */
async function republish(context: CnmContext, sandbox: SandboxRecord): Promise<void> {
  if (sandbox.ports.length === 0) return;
  await applySandbox(context, sandbox).catch((error: unknown) =>
    context.events.emit({ event: "port-lost", what: sandboxOwner(sandbox.id), error }),
  );
}

/**
 * Finishes disconnecting and/or deleting an endpoint in the background. Waits for `removed`, which resolves
 * once the interface is gone from the kernel.
 */
export function finishEndpointLater(context: CnmContext, id: Id, removed: Promise<void>): void {
  context.background.start(endpointOwner(id), async () => {
    await removed;
    await finishLeave(context, id);
    if (context.tables.endpoints.get(id)?.state === "deleting") await finishEndpoint(context, id);
  });
}

/** Completes a disconnect: calls the driver's leave and updates the record. */
async function finishLeave(context: CnmContext, id: Id): Promise<void> {
  const record = context.tables.endpoints.get(id);
  const network = record === undefined ? undefined : context.tables.networks.get(record.network);
  if (record?.join?.leaving !== true || network === undefined) return;
  unwatchRemotes(context, network, id);
  // If a crash or error left the driver treating this endpoint as the gateway, revoke that first. Let a
  // failure abort the disconnect, since nothing would retry the call afterward.
  if (record.join.gatewayState !== undefined) await revokeGateway(context, { endpoint: record, network });
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "leave", () => driver.leave(driverNetwork(network), driverEndpoint(record)));
  // The endpoint may be deleted concurrently, so update the stored record instead of overwriting it.
  await context.store.transact((transaction) => context.tables.endpoints.putDisconnected(transaction, id));
  const current = context.tables.endpoints.get(id);
  if (current !== undefined) context.tables.setEndpoint({ ...current, join: undefined });
  await applyPolicies(context); // before another container can get the address
}

function notJoined(id: Id): WeftError {
  return new WeftError("ENDPOINT_NOT_JOINED", `endpoint ${id} is not connected to a sandbox`);
}

/**
 * Deletes a disconnected endpoint. A committed deletion always completes, at the next startup if necessary.
 * Throws ENDPOINT_NOT_FOUND or ENDPOINT_JOINED.
 */
export function deleteEndpoint(
  context: CnmContext,
  endpoint: Pick<EndpointRecord, "id" | "network">,
): Promise<void> {
  return context.locks.run(networkOwner(endpoint.network), async () => {
    const record = endpointOf(context, endpoint.id);
    if (record.join !== undefined && record.join.leaving !== true) {
      const sandbox = context.tables.sandboxes.get(record.join.sandbox);
      throw new WeftError(
        "ENDPOINT_JOINED",
        `endpoint with name ${record.name} id ${record.id} has active containers (${sandbox?.containerId ?? record.join.sandbox})`,
      );
    }
    // A disconnect in progress may also modify the record, so update only `state`.
    const deleted = (one: EndpointRecord): EndpointRecord => ({ ...one, state: "deleting" });
    await context.store.transact((transaction) =>
      context.tables.endpoints.change(transaction, record.id, deleted),
    );
    context.tables.setEndpoint(deleted(context.tables.endpoints.get(record.id) ?? record));
    context.tables.freeEndpointName(record.network, record.name);
    context.background.start(endpointOwner(record.id), () => finishEndpoint(context, record.id));
  });
}

/**
 * Completes the deletion of an endpoint whose interface is gone: calls the driver, deletes the record and
 * releases the addresses.
 */
async function finishEndpoint(context: CnmContext, id: Id): Promise<void> {
  const record = context.tables.endpoints.get(id);
  const network = record === undefined ? undefined : context.tables.networks.get(record.network);
  if (record === undefined || network === undefined) return;
  if (record.join !== undefined) {
    throw new WeftError(
      "ENDPOINT_JOINED",
      `cannot release the addresses of endpoint ${record.name}: its interface was not removed`,
    );
  }
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "deleteEndpoint", () =>
    driver.deleteEndpoint(driverNetwork(network), driverEndpoint(record)),
  );
  await context.store.transact((transaction) => {
    context.tables.endpoints.delete(transaction, id);
    for (const lease of endpointLeases(network.ipamDriver, id, record.addresses))
      deleteLease(transaction, lease);
  });
  context.tables.removeEndpoint(id);
  await releaseAddresses(context, network, record.addresses);
}

/**
 * Discards an endpoint whose creation failed. `called` is true if the driver was called. If the rollback
 * fails, the endpoint stays in state `deleting` until a repair or the next startup finishes the job.
 */
export async function discardEndpoint(
  context: CnmContext,
  network: NetworkRecord,
  record: EndpointRecord,
  called = false,
): Promise<void> {
  const { tables, store, background } = context;
  const owner = endpointOwner(record.id);
  tables.freeEndpointName(network.id, record.name);
  background.start(owner, async () => {
    if (!called) {
      await releaseAddresses(context, network, record.addresses);
      return;
    }
    // If a join rollback also failed, the in-memory record still has the join.
    const { join } = tables.endpoints.get(record.id) ?? record;
    const deleting: EndpointRecord = { ...record, join, state: "deleting" };
    tables.setEndpoint(deleting);
    await store.transact((transaction) => {
      if (tables.endpoints.isStored(transaction, record.id)) tables.endpoints.put(transaction, deleting);
    });
    await finishEndpoint(context, record.id);
  });
  await background.settled(owner);
}

/** Releases every address, even if some fail, then throws any errors. */
export async function releaseAddresses(
  context: CnmContext,
  network: NetworkRecord,
  addresses: readonly AddressRecord[],
): Promise<void> {
  const ipam = ipamDriverOf(context, network.ipamDriver);
  await runAll(
    "release addresses",
    addresses
      .filter(({ poolId }) => poolId !== "")
      .map(
        ({ poolId, address }) =>
          () =>
            ipam.releaseAddress(poolId, addressPart(address)),
      ),
  );
}
