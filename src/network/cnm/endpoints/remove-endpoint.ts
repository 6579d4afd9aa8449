// Removing an endpoint takes two steps. The commit marks it `leaving` or `deleting`, which withdraws its names and
// rules. Once its interface is gone, `finishEndpoint` calls the driver and releases the addresses in the background.
// Rollbacks and crash recovery finish in the same way.

import { type Id, WeftError } from "../../../core/index.ts";
import { leavesObjectsInKernel } from "../commit/apply.ts";
import type { CommitKind, Committed } from "../commit/commit.ts";
import type { RecordChanges } from "../commit/save.ts";
import { type CnmContext, finishLater } from "../context/context.ts";
import { callDriver } from "../context/driver-calls.ts";
import { updateEndpoint, withLocks } from "../context/locks.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, networkOwner, sandboxOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { rebind, sameBindings } from "../published-ports/port-bindings.ts";
import { abandoned, type ConnectedEndpoint, isConnected, withoutState } from "../records/endpoint-state.ts";
import { attachmentsOf, endpointOf, networkOf, sandboxOf } from "../records/lookups.ts";
import type { EndpointRecord } from "../records/records.ts";
import { releaseAddresses } from "./allocate-address.ts";
import { revokeGateway, syncGateway } from "./gateway.ts";
import { unwatchRemotes } from "./remote-endpoints.ts";

/**
 * Disconnects an endpoint from its sandbox. Resolves once its DNS names are withdrawn; the interface is
 * removed in the background. A committed disconnect always completes, at the next startup if necessary.
 * The endpoint keeps its addresses, so `docker network disconnect` is this followed by {@link deleteEndpoint}.
 * Throws ENDPOINT_NOT_JOINED.
 */
export async function disconnect(context: CnmContext, id: Id): Promise<void> {
  const { network, join } = connectedEndpoint(context, id);
  const { balanced } = await withLocks(context, network, join.sandbox, async () => {
    const endpoint = connectedEndpoint(context, id);
    const sandbox = sandboxOf(context, endpoint.join.sandbox);
    const published = sandbox.bindings.length === 0 ? undefined : sandbox.bindings;
    const leaving: EndpointRecord = { ...endpoint, state: "leaving", afterLeave: "disconnected", published };

    // The sandbox's ports may move to another network. If they can't, disconnect anyway.
    const others = attachmentsOf(context, sandbox.id).filter((other) => other.endpoint.id !== id);
    const ports = await rebind(context, sandbox, others).catch((error: unknown) => {
      context.events.emit({ event: "port-lost", what: sandboxOwner(sandbox.id), error });
      return sameBindings(sandbox);
    });

    const committed = commitLeave(context, { endpoints: [leaving], sandboxes: [ports.sandbox] }, "final");
    finishLater(context, endpointOwner(id), committed, () => finishEndpoint(context, id));
    return committed.catch(ports.releaseAndThrow);
  });
  await balanced;
}

function connectedEndpoint(context: CnmContext, id: Id): ConnectedEndpoint {
  const endpoint = endpointOf(context, id);
  if (isConnected(endpoint)) return endpoint;
  throw new WeftError("ENDPOINT_NOT_JOINED", `endpoint ${id} is not connected to a sandbox`);
}

/**
 * Commits a change in which endpoints leave their sandbox, and tells their drivers if the default gateway moved.
 * The caller must hold the locks. Throws only store errors.
 */
export async function commitLeave(
  context: CnmContext,
  changes: RecordChanges,
  kind: CommitKind,
): Promise<Committed> {
  const committed = await context.commit(changes, kind);
  for (const { id, join } of changes.endpoints ?? []) {
    if (join === undefined) continue;
    const report = (error: unknown) =>
      context.events.emit({ event: "removal-failed", what: endpointOwner(id), error });
    await revokeGateway(context, id).catch(report);
    await syncGateway(context, join.sandbox).catch(report);
  }
  return committed;
}

/**
 * Deletes a disconnected endpoint. A committed deletion always completes, at the next startup if necessary.
 * Throws ENDPOINT_NOT_FOUND or ENDPOINT_JOINED.
 */
export function deleteEndpoint(context: CnmContext, id: Id): Promise<void> {
  return context.locks.run(networkOwner(endpointOf(context, id).network), async () => {
    const endpoint = endpointOf(context, id);
    if (isConnected(endpoint)) {
      const { sandbox } = endpoint.join;
      throw new WeftError(
        "ENDPOINT_JOINED",
        `endpoint with name ${endpoint.name} id ${id} has active containers (${context.tables.sandboxes.get(sandbox)?.containerId ?? sandbox})`,
      );
    }
    const deleted = (latest: EndpointRecord): EndpointRecord =>
      latest.state === "leaving"
        ? { ...latest, afterLeave: "deleting" }
        : { ...withoutState(latest), state: "deleting" };
    const committed = updateEndpoint(context, id, deleted, "final");
    // An endpoint's jobs run in order, so this waits for a disconnect that is still finishing.
    finishLater(context, endpointOwner(id), committed, () => eraseEndpoint(context, id));
    await committed;
  });
}

/**
 * Undoes a failed create or connect, starting from whatever state the endpoint reached. The caller must hold the
 * locks. If the rollback fails too, it emits an event, and a repair or the next startup finishes it.
 */
export async function rollBackEndpoint(context: CnmContext, id: Id, cause: unknown): Promise<void> {
  const endpoint = endpointOf(context, id);
  if (endpoint.state === "allocated") return discardIfAllocated(context, id);
  const committed = commitLeave(context, { endpoints: [abandoned(endpoint)] }, "forced");
  finishLater(context, endpointOwner(id), committed, async () => {
    if (leavesObjectsInKernel(cause)) throw cause; // its addresses may still be on an interface
    await finishEndpoint(context, id);
  });
  await context.background.settled(endpointOwner(id));
}

/** Frees an endpoint's name and addresses if it never reached the driver. Failures are reported as events. */
export async function discardIfAllocated(context: CnmContext, id: Id): Promise<void> {
  const endpoint = context.tables.endpoints.get(id);
  if (endpoint?.state !== "allocated") return;
  await releaseAddresses(context, networkOf(context, endpoint.network), endpoint.addresses).catch(
    (error: unknown) => context.events.emit({ event: "removal-failed", what: endpointOwner(id), error }),
  );
  await context.commit({ removed: { endpoints: [id] } }, "memory");
}

/** Completes a disconnect, a deletion or both. The endpoint's interface must be gone. */
export async function finishEndpoint(context: CnmContext, id: Id): Promise<void> {
  await finishLeave(context, id);
  if (context.tables.endpoints.get(id)?.state === "deleting") await eraseEndpoint(context, id);
}

/** Calls the driver's leave, and moves the endpoint to its next state. */
async function finishLeave(context: CnmContext, id: Id): Promise<void> {
  const endpoint = context.tables.endpoints.get(id);
  const network = endpoint && context.tables.networks.get(endpoint.network);
  if (endpoint?.state !== "leaving" || network === undefined) return;
  unwatchRemotes(context, network, id);
  // If a crash or error left the driver treating this endpoint as the gateway, revoke that first. Let a
  // failure abort the disconnect, since nothing would retry the call afterward.
  await revokeGateway(context, id);
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "leave", () => driver.leave(driverNetwork(network), driverEndpoint(endpoint)));
  const left = (latest: EndpointRecord): EndpointRecord =>
    latest.state === "leaving" ? { ...withoutState(latest), state: latest.afterLeave } : latest;
  const { removed } = await updateEndpoint(context, id, left, "forced");
  await removed; // its policy rules must be gone before another container gets the address
}

/** Calls the driver's deleteEndpoint, removes the record and releases the addresses. */
async function eraseEndpoint(context: CnmContext, id: Id): Promise<void> {
  const endpoint = context.tables.endpoints.get(id);
  const network = endpoint && context.tables.networks.get(endpoint.network);
  if (endpoint === undefined || network === undefined) return;
  if (endpoint.state !== "deleting") {
    throw new WeftError(
      "ENDPOINT_JOINED",
      `cannot release the addresses of endpoint ${endpoint.name}: its interface was not removed`,
    );
  }
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "deleteEndpoint", () =>
    driver.deleteEndpoint(driverNetwork(network), driverEndpoint(endpoint)),
  );
  await context.commit({ removed: { endpoints: [id] } }, "final");
  await releaseAddresses(context, network, endpoint.addresses);
}
