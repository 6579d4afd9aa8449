// A plugin is told when one of its endpoints becomes a sandbox's default gateway, and when that ends. The endpoint's
// `gatewayState` records what the plugin knows. The built-in drivers need no such call: routes are part of the plan.

import type { Id } from "../../../core/index.ts";
import type { CommitKind } from "../commit/commit.ts";
import type { CnmContext } from "../context/context.ts";
import { callDriver } from "../context/driver-calls.ts";
import { updateEndpoint } from "../context/locks.ts";
import { gatewayFor, inGatewayOrder } from "../plans/default-route.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import type { ConnectedEndpoint } from "../records/endpoint-state.ts";
import { attachmentsOf, type EndpointAttachment } from "../records/lookups.ts";
import type { EndpointRecord, JoinRecord } from "../records/records.ts";

/**
 * Tells the plugins of a sandbox's connected endpoints which one is the default gateway, unless they already know.
 * The caller must hold the sandbox lock. Throws driver or store errors.
 */
export async function syncGateway(context: CnmContext, sandbox: Id): Promise<void> {
  const { toRevoke, toProgram } = gatewayCalls(context, sandbox);
  for (const { endpoint } of toRevoke) await revokeGateway(context, endpoint.id);
  if (toProgram !== undefined) await programGateway(context, toProgram);
}

/** Like {@link syncGateway}, but only if a newly connected endpoint has become the gateway. */
export async function offerGateway(context: CnmContext, { id, join }: ConnectedEndpoint): Promise<void> {
  if (gatewayCalls(context, join.sandbox).gateway?.endpoint.id === id)
    await syncGateway(context, join.sandbox);
}

/** Decides which calls the plugins still need. A gateway that may already be programmed is revoked first. */
export function gatewayCalls(context: CnmContext, sandbox: Id) {
  const ordered = inGatewayOrder(attachmentsOf(context, sandbox));
  const gateway = (gatewayFor(ordered, 4) ?? gatewayFor(ordered, 6))?.attachment;
  const stale = ordered.filter(
    (one) =>
      driverOf(context, one.network.driver).capabilities.imperative &&
      one.endpoint.join?.gatewayState !== (one === gateway ? "programmed" : undefined),
  );
  return { gateway, toRevoke: stale, toProgram: stale.find((one) => one === gateway) };
}

/** Tells an endpoint's driver that it is no longer the gateway, if the driver may think so. */
export async function revokeGateway(context: CnmContext, id: Id): Promise<void> {
  const endpoint = context.tables.endpoints.get(id);
  const network = endpoint && context.tables.networks.get(endpoint.network);
  if (endpoint?.join?.gatewayState === undefined || network === undefined) return;
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "revokeExternalConnectivity", () =>
    driver.revokeExternalConnectivity(driverNetwork(network), driverEndpoint(endpoint)),
  );
  await setGatewayState(context, id, undefined, "deferred"); // if a crash loses this, the call is repeated
}

/** Tells an endpoint's driver that it is the gateway. A failed call is revoked, since it may have had an effect. */
async function programGateway(context: CnmContext, { endpoint, network }: EndpointAttachment): Promise<void> {
  const driver = driverOf(context, network.driver);
  const ports = endpoint.join && context.tables.sandboxes.get(endpoint.join.sandbox)?.ports;
  await setGatewayState(context, endpoint.id, "pending", "forced");
  try {
    await callDriver(driver, "programExternalConnectivity", () =>
      driver.programExternalConnectivity(driverNetwork(network), driverEndpoint(endpoint, ports)),
    );
  } catch (error) {
    await revokeGateway(context, endpoint.id).catch((cause: unknown) =>
      context.events.emit({ event: "removal-failed", what: endpointOwner(endpoint.id), error: cause }),
    );
    throw error;
  }
  await setGatewayState(context, endpoint.id, "programmed", "deferred");
}

async function setGatewayState(
  context: CnmContext,
  id: Id,
  gatewayState: JoinRecord["gatewayState"],
  kind: CommitKind,
): Promise<void> {
  const change = (endpoint: EndpointRecord): EndpointRecord =>
    endpoint.join === undefined ? endpoint : { ...endpoint, join: { ...endpoint.join, gatewayState } };
  await updateEndpoint(context, id, change, kind);
}
