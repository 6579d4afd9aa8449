import { type Id, WeftError } from "../../../core/index.ts";
import { deleteLease, networkLeases, releaseNetwork } from "../../ipam/index.ts";
import { applyFirewallChange } from "../commit/apply.ts";
import { type CnmContext, ipamDriverOf, removedAfter, takeDown } from "../context/context.ts";
import { callDriver } from "../context/driver-calls.ts";
import { remotesAfterLeave } from "../endpoints/remote-endpoints.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, networkOwner } from "../plans/owners.ts";
import { isMeshed } from "../plans/services/mesh-plan.ts";
import { driverOf } from "../plans/view.ts";
import { networkOf } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";
import { exposurePlans } from "./expose.ts";

/**
 * Deletes a network. Resolves once the network is no longer visible; its kernel objects and then its subnets
 * are released in the background. A committed deletion always completes, at the next startup if necessary.
 * Throws NETWORK_NOT_FOUND, NETWORK_HAS_ENDPOINTS, or NETWORK_PREDEFINED unless `allowPredefined` is set.
 */
export function deleteNetwork(
  context: CnmContext,
  network: Pick<NetworkRecord, "id">,
  allowPredefined = false,
): Promise<void> {
  return context.locks.run(networkOwner(network.id), async () => {
    const record = networkOf(context, network.id);
    if (record.predefined === true && !allowPredefined) {
      throw new WeftError(
        "NETWORK_PREDEFINED",
        `${record.name} is a pre-defined network and cannot be removed`,
      );
    }
    if (record.configOnly) return eraseConfigNetwork(context, record);
    assertUnused(context, record);
    const deleting: NetworkRecord = {
      ...record,
      state: "deleting",
      exposed: undefined,
      meshAddresses: undefined,
    };
    await context.store.transact((transaction) => context.tables.networks.put(transaction, deleting));
    context.tables.networks.set(deleting);
    context.tables.freeNetworkName(record.name);
    const exposure = record.exposed
      ? [...exposurePlans(context, record.id), ...remotesAfterLeave(context, [record.id])]
      : [];
    const takenDown = takeDown(context, new Map([[networkOwner(record.id), []], ...exposure]));
    const synced = takenDown.then(() => applyFirewallChange(context));
    finishNetworkLater(context, record.id, removedAfter(synced, takenDown));
    await synced;
    if (record.meshAddresses !== undefined)
      driverOf(context, record.driver).cluster?.leaveMesh(driverNetwork(record));
  });
}

function assertUnused(context: CnmContext, network: NetworkRecord): void {
  if (network.meshAddresses !== undefined && (network.exposed !== true || isMeshed(context, network.id)))
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `network ${network.name} is in use by a service's published ports`,
    );
  const endpoints = [...context.tables.endpointsOf(network.id)];
  if (endpoints.length === 0) return;
  const list = endpoints
    .map(([name, id]) => `name:${JSON.stringify(name)} id:"${id.slice(0, 12)}"`)
    .join(", ");
  throw new WeftError("NETWORK_HAS_ENDPOINTS", `network ${network.name} has active endpoints (${list})`);
}

/** Deletes a config-only network. The caller must hold its lock. Throws NETWORK_CONFIG if in use. */
async function eraseConfigNetwork({ store, tables }: CnmContext, network: NetworkRecord): Promise<void> {
  const { id, name } = network;
  const users = [...tables.networks.all()].filter(
    ({ configFrom, state }) => configFrom === name && state !== "deleting",
  );
  if (users.length > 0)
    throw new WeftError("NETWORK_CONFIG", `configuration network ${JSON.stringify(name)} is in use`, {
      details: { networks: users.map((user) => user.name) },
    });
  await store.transact((transaction) => tables.networks.delete(transaction, id));
  tables.networks.remove(id);
  tables.freeNetworkName(name);
}

/** Finishes deleting a network in the background, after its kernel objects have been `removed`. */
export function finishNetworkLater(context: CnmContext, id: Id, removed: Promise<void>): void {
  context.background.start(networkOwner(id), async () => {
    await removed;
    const network = context.tables.networks.get(id);
    if (network !== undefined) await finishDeletion(context, network);
  });
}

/**
 * Deletes a network's record and releases its subnets. Its kernel objects must already be gone. Throws
 * NETWORK_HAS_ENDPOINTS if an endpoint could not be deleted. If `isRecorded` is false, nothing is written, so
 * this works on a full disk.
 */
export async function finishDeletion(
  context: CnmContext,
  network: NetworkRecord,
  isRecorded = true,
): Promise<void> {
  // Endpoints that are being deleted still use the network's subnets.
  for (const endpoint of context.tables.endpoints.all()) {
    if (endpoint.network === network.id) await context.background.settled(endpointOwner(endpoint.id));
  }
  const remaining = [...context.tables.endpoints.all()].filter((endpoint) => endpoint.network === network.id);
  if (remaining.length > 0) {
    const names = remaining.map(({ name }) => name).join(", ");
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `endpoints of network ${network.name} could not be deleted: ${names}`,
    );
  }
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "deleteNetwork", () => driver.deleteNetwork(driverNetwork(network)));
  if (isRecorded)
    await context.store.transact((transaction) => {
      context.tables.networks.delete(transaction, network.id);
      for (const lease of networkLeases(network.ipamDriver, network.id, network.pools))
        deleteLease(transaction, lease);
    });
  context.tables.networks.remove(network.id);
  await releaseNetwork(ipamDriverOf(context, network.ipamDriver), network.pools);
}
