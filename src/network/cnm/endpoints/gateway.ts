import { type Id, runAll } from "../../../core/index.ts";
import type { Transaction } from "../../../core/store/index.ts";
import type { CnmContext } from "../context/context.ts";
import { callDriver } from "../context/driver-calls.ts";
import { gatewayFor, inGatewayOrder } from "../plans/default-route.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, sandboxOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { attachmentsOf, type EndpointAttachment } from "../records/lookups.ts";
import type { EndpointRecord, JoinRecord } from "../records/records.ts";

/** Returns the attachment that provides the default gateway. `ordered` is sorted best first. */
function gatewayAttachment(ordered: readonly EndpointAttachment[]): EndpointAttachment | undefined {
  return (gatewayFor(ordered, 4) ?? gatewayFor(ordered, 6))?.attachment;
}

/**
 * If the default gateway is moving to an endpoint with a stateful driver, returns that endpoint's record
 * marked `pending`. Persist it before calling {@link moveGateway}.
 */
export function newGatewayRecord(
  context: CnmContext,
  previous: readonly EndpointAttachment[],
  current: readonly EndpointAttachment[],
): EndpointRecord | undefined {
  const after = gatewayAttachment(current);
  if (after === undefined || after.endpoint.id === gatewayAttachment(previous)?.endpoint.id) return undefined;
  return hasImperativeDriver(context, after) ? withGatewayState(after.endpoint, "pending") : undefined;
}

/**
 * Notifies the drivers that the sandbox's default gateway has moved to another endpoint. On failure, restores
 * the previous gateway if that endpoint is still connected.
 */
export async function moveGateway(
  context: CnmContext,
  previous: readonly EndpointAttachment[],
  current: readonly EndpointAttachment[],
): Promise<void> {
  const before = gatewayAttachment(previous);
  const after = gatewayAttachment(current);
  if (before?.endpoint.id === after?.endpoint.id) return;
  const stays = current.some(({ endpoint }) => endpoint.id === before?.endpoint.id);
  let failure: { readonly error: unknown } | undefined;
  try {
    if (before !== undefined) await revokeGateway(context, before);
  } catch (error) {
    if (stays) throw error;
    failure = { error };
  }
  if (after !== undefined) await replaceGateway(context, stays ? before : undefined, after);
  if (failure !== undefined) throw failure.error;
}

async function replaceGateway(
  context: CnmContext,
  before: EndpointAttachment | undefined,
  after: EndpointAttachment,
): Promise<void> {
  try {
    await notifyGateway(context, after);
  } catch (error) {
    const rollback = [
      () => revokeGateway(context, after),
      () => (before === undefined ? undefined : notifyGateway(context, before)),
    ];
    await runAll("restore the gateway", rollback).catch((cause: unknown) =>
      context.events.emit({ event: "removal-failed", what: endpointOwner(after.endpoint.id), error: cause }),
    );
    throw error;
  }
}

/** Notifies the driver that an endpoint is the gateway. The record must already be `pending`. */
async function notifyGateway(context: CnmContext, attachment: EndpointAttachment): Promise<void> {
  const { endpoint, network } = attachment;
  const driver = driverOf(context, network.driver);
  const ports = endpoint.join && context.tables.sandboxes.get(endpoint.join.sandbox)?.ports;
  await callDriver(driver, "programExternalConnectivity", () =>
    driver.programExternalConnectivity(driverNetwork(network), driverEndpoint(endpoint, ports)),
  );
  recordGatewayState(context, attachment, "programmed");
}

/** Notifies the driver that an endpoint is no longer the gateway. */
export async function revokeGateway(context: CnmContext, attachment: EndpointAttachment): Promise<void> {
  const { endpoint, network } = attachment;
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "revokeExternalConnectivity", () =>
    driver.revokeExternalConnectivity(driverNetwork(network), driverEndpoint(endpoint)),
  );
  recordGatewayState(context, attachment, undefined);
}

/** Sets an endpoint's gateway state to `pending`. Commit this before notifying the driver. */
export function putGatewayPending(
  { tables }: CnmContext,
  transaction: Transaction,
  { id }: EndpointRecord,
): void {
  tables.endpoints.change(transaction, id, (record) => withGatewayState(record, "pending"));
}

/** Marks an endpoint `pending`, then notifies its driver that it is the gateway. */
async function programGateway(context: CnmContext, attachment: EndpointAttachment): Promise<void> {
  const { endpoint } = attachment;
  await context.store.transact((transaction) => putGatewayPending(context, transaction, endpoint));
  context.tables.setEndpoint(
    withGatewayState(context.tables.endpoints.get(endpoint.id) ?? endpoint, "pending"),
  );
  await notifyGateway(context, attachment);
}

/** Whether the endpoint's driver is stateful, so calls to it must be tracked for crash recovery. */
function hasImperativeDriver(context: CnmContext, { network }: EndpointAttachment): boolean {
  return driverOf(context, network.driver).capabilities.imperative;
}

/** Records the driver's gateway state. If a crash loses this write, the driver call is repeated. */
function recordGatewayState(
  context: CnmContext,
  attachment: EndpointAttachment,
  state: "programmed" | undefined,
): void {
  if (!hasImperativeDriver(context, attachment)) return;
  const { tables, store } = context;
  const { id } = attachment.endpoint;
  const current = tables.endpoints.get(id);
  if (current !== undefined) tables.setEndpoint(withGatewayState(current, state));
  store.transactLater((transaction) =>
    tables.endpoints.change(transaction, id, (record) =>
      withGatewayState(record, tables.endpoints.get(id)?.join?.gatewayState),
    ),
  );
}

/** Returns the endpoint record with its gateway state set. A disconnected endpoint is unchanged. */
function withGatewayState(record: EndpointRecord, state: JoinRecord["gatewayState"]): EndpointRecord {
  return record.join === undefined ? record : { ...record, join: { ...record.join, gatewayState: state } };
}

type OnError = (attachment: EndpointAttachment, error: unknown) => void;

/**
 * Retries the driver calls for gateway changes that a crash interrupted. Runs in the background so that a
 * slow driver doesn't delay startup. A gateway that may already be programmed is revoked first.
 */
export function restoreGateways(context: CnmContext, onError: OnError): void {
  for (const { id, state } of context.tables.sandboxes.all()) {
    if (state === "deleting" || gatewayMismatches(context, id).length === 0) continue;
    const leaving = [...context.tables.endpoints.all()].filter(
      ({ join }) => join?.sandbox === id && join.leaving === true,
    );
    // Take the lock now. An operation that got it first could deadlock waiting for this background job.
    const restored = context.locks.run(sandboxOwner(id), async () => {
      // The previous gateway must be revoked before the new one is programmed.
      for (const endpoint of leaving) await context.background.settled(endpointOwner(endpoint.id));
      for (const one of gatewayMismatches(context, id)) await fixMismatch(context, one, onError);
    });
    context.background.start(sandboxOwner(id), () => restored);
  }
}

/** An endpoint whose driver has stale gateway state. */
interface GatewayMismatch {
  readonly attachment: EndpointAttachment;
  readonly isGateway: boolean;
}

/** Returns a sandbox's endpoints whose drivers have stale gateway state, with the gateway last. */
function gatewayMismatches(context: CnmContext, sandbox: Id): readonly GatewayMismatch[] {
  const attachments = inGatewayOrder(attachmentsOf(context, sandbox));
  const gateway = gatewayAttachment(attachments);
  return attachments
    .filter((attachment) => hasImperativeDriver(context, attachment))
    .map((attachment) => ({ attachment, isGateway: attachment === gateway }))
    .filter(
      ({ attachment: { endpoint }, isGateway }) =>
        endpoint.join?.gatewayState !== (isGateway ? "programmed" : undefined),
    )
    .sort((a, b) => Number(a.isGateway) - Number(b.isGateway));
}

async function fixMismatch(
  context: CnmContext,
  { attachment, isGateway }: GatewayMismatch,
  onError: OnError,
): Promise<void> {
  const { endpoint } = attachment;
  try {
    if (endpoint.join?.gatewayState !== undefined) await revokeGateway(context, attachment);
    if (isGateway) await programGateway(context, attachment);
  } catch (error) {
    onError(attachment, error);
  }
}
