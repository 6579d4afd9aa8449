import { type Id, WeftError } from "../../../core/index.ts";
import { releaseNetwork } from "../../ipam/index.ts";
import { type CnmContext, finishLater, ipamDriverOf } from "../context/context.ts";
import { callDriver } from "../context/driver-calls.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, networkOwner } from "../plans/owners.ts";
import { isMeshed } from "../plans/services/mesh-plan.ts";
import { driverOf } from "../plans/view.ts";
import { endpointsUsing, networkOf } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";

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
    const committed = context.commit({ networks: [deleting] }, "final");
    finishLater(context, networkOwner(record.id), committed, () => finishNetwork(context, record.id));
    await committed;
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
  const endpoints = endpointsUsing(context, network.id);
  if (endpoints.length === 0) return;
  const list = endpoints
    .map(({ name, id }) => `name:${JSON.stringify(name)} id:"${id.slice(0, 12)}"`)
    .join(", ");
  throw new WeftError("NETWORK_HAS_ENDPOINTS", `network ${network.name} has active endpoints (${list})`);
}

/** Deletes a config-only network. The caller must hold its lock. Throws NETWORK_CONFIG if in use. */
async function eraseConfigNetwork(context: CnmContext, network: NetworkRecord): Promise<void> {
  const { id, name } = network;
  const users = [...context.tables.networks.all()].filter(
    ({ configFrom, state }) => configFrom === name && state !== "deleting",
  );
  if (users.length > 0)
    throw new WeftError("NETWORK_CONFIG", `configuration network ${JSON.stringify(name)} is in use`, {
      details: { networks: users.map((user) => user.name) },
    });
  await context.commit({ removed: { networks: [id] } });
}

/**
 * Calls the driver's deleteNetwork, removes the record and releases the subnets. The network's kernel objects must
 * be gone. Throws NETWORK_HAS_ENDPOINTS if an endpoint could not be deleted.
 */
export async function finishNetwork(context: CnmContext, id: Id): Promise<void> {
  const network = context.tables.networks.get(id);
  if (network === undefined) return;
  // Endpoints that are being deleted still use the network's subnets.
  for (const endpoint of context.tables.endpointsOn(id))
    await context.background.settled(endpointOwner(endpoint.id));
  const remaining = context.tables.endpointsOn(id);
  if (remaining.length > 0) {
    const names = remaining.map(({ name }) => name).join(", ");
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `endpoints of network ${network.name} could not be deleted: ${names}`,
    );
  }
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "deleteNetwork", () => driver.deleteNetwork(driverNetwork(network)));
  await context.commit({ removed: { networks: [id] } }, "final");
  await releaseNetwork(ipamDriverOf(context, network.ipamDriver), network.pools);
}
