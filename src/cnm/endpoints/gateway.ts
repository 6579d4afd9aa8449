import { type Family, familyOf, type Id, type IpAddress, runAll } from "../../core/index.ts";
import type { Transaction } from "../../store/index.ts";
import {
  attachmentsOf,
  type CnmContext,
  driverOf,
  type EndpointAttachment,
  endpointOwner,
  sandboxOwner,
} from "../context.ts";
import { callDriver, driverEndpoint, driverNetwork } from "../driver-calls.ts";
import type { EndpointRecord, JoinRecord } from "../records/records.ts";

/** What decides whether a network provides a sandbox's default gateway. */
export interface GatewayRank {
  /** The endpoint's gateway priority. */
  readonly priority: number;
  readonly internal: boolean;
  /** The number of address families in which the network has a default route. */
  readonly families: number;
  readonly networkName: string;
}

/**
 * Compares for `sort`, so that the best default gateway comes first. The order is: highest priority, networks that are not internal,
 * most families, and then the network's name. Docker uses the same order (moby: daemon/libnetwork/sandbox.go, Endpoint.Less).
 */
export function compareGateways(a: GatewayRank, b: GatewayRank): number {
  return (
    b.priority - a.priority ||
    Number(a.internal) - Number(b.internal) ||
    b.families - a.families ||
    compareText(a.networkName, b.networkName)
  );
}

/** Sorts a sandbox's attachments by {@link compareGateways}. */
export function inGatewayOrder(attachments: readonly EndpointAttachment[]): readonly EndpointAttachment[] {
  return attachments.toSorted((a, b) => compareGateways(rankOf(a), rankOf(b)));
}

/** The default gateway of a sandbox for one address family. */
export interface Way {
  readonly attachment: EndpointAttachment;
  /** Undefined if the default route needs no gateway address and leads directly to the link. */
  readonly gateway: IpAddress | undefined;
}

/**
 * Returns the default gateway for a family, from attachments in gateway order. Returns undefined if an attachment with
 * a higher priority gets its default route from a router on its link (router advertisements): the kernel would prefer
 * weft's route to that one.
 */
export function gatewayFor(ordered: readonly EndpointAttachment[], family: Family): Way | undefined {
  let advertised: number | undefined;
  for (const attachment of ordered) {
    const { priority = 0, answer } = attachment.endpoint.join ?? {};
    if (advertised !== undefined && priority < advertised) return undefined;
    const gateway = answer?.gateways.find((address) => familyOf(address) === family);
    if (gateway !== undefined || answer?.defaultOnLink?.includes(family)) return { attachment, gateway };
    if (answer?.advertised?.includes(family)) advertised = priority;
  }
  return undefined;
}

function rankOf({ endpoint: { join }, network }: EndpointAttachment): GatewayRank {
  const { gateways = [], defaultOnLink = [] } = join?.answer ?? {};
  return {
    priority: join?.priority ?? 0,
    internal: network.internal,
    families: gateways.length + defaultOnLink.length,
    networkName: network.name,
  };
}

function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/**
 * Returns the attachment that provides a sandbox's default gateway, if any. `ordered` are its attachments in gateway
 * order.
 */
function gatewayAttachment(ordered: readonly EndpointAttachment[]): EndpointAttachment | undefined {
  return (gatewayFor(ordered, 4) ?? gatewayFor(ordered, 6))?.attachment;
}

/**
 * Returns the record of the endpoint that becomes the gateway, marked as `pending`. It must be written before
 * {@link moveGateway} calls the driver. Returns undefined if the gateway does not change or its driver is not
 * imperative.
 */
export function newGatewayRecord(
  context: CnmContext,
  former: readonly EndpointAttachment[],
  now: readonly EndpointAttachment[],
): EndpointRecord | undefined {
  const after = gatewayAttachment(now);
  if (after === undefined || after.endpoint.id === gatewayAttachment(former)?.endpoint.id) return undefined;
  return hasImperativeDriver(context, after) ? withGatewayState(after.endpoint, "pending") : undefined;
}

/**
 * Tells the drivers that another endpoint now provides the sandbox's default gateway. If the new driver refuses, the
 * former endpoint becomes the gateway again, unless it has left the sandbox.
 */
export async function moveGateway(
  context: CnmContext,
  former: readonly EndpointAttachment[],
  now: readonly EndpointAttachment[],
): Promise<void> {
  const before = gatewayAttachment(former);
  const after = gatewayAttachment(now);
  if (before?.endpoint.id === after?.endpoint.id) return;
  const stays = now.some(({ endpoint }) => endpoint.id === before?.endpoint.id);
  let refusal: { readonly error: unknown } | undefined;
  try {
    if (before !== undefined) await revokeGateway(context, before);
  } catch (error) {
    if (stays) throw error;
    refusal = { error };
  }
  if (after !== undefined) await replaceGateway(context, stays ? before : undefined, after);
  if (refusal !== undefined) throw refusal.error;
}

async function replaceGateway(
  context: CnmContext,
  before: EndpointAttachment | undefined,
  after: EndpointAttachment,
): Promise<void> {
  try {
    await tellGateway(context, after);
  } catch (error) {
    const back = [
      () => revokeGateway(context, after),
      () => (before === undefined ? undefined : tellGateway(context, before)),
    ];
    await runAll("restore the gateway", back).catch((cause: unknown) =>
      context.events.emit({ event: "removal-failed", what: endpointOwner(after.endpoint.id), error: cause }),
    );
    throw error;
  }
}

/** Tells a driver that an endpoint is the gateway. The record must already say `pending`. */
async function tellGateway(context: CnmContext, attachment: EndpointAttachment): Promise<void> {
  const { endpoint, network } = attachment;
  const driver = driverOf(context, network.driver);
  const ports = endpoint.join && context.tables.sandboxes.get(endpoint.join.sandbox)?.ports;
  await callDriver(driver, "programExternalConnectivity", () =>
    driver.programExternalConnectivity(driverNetwork(network), driverEndpoint(endpoint, ports)),
  );
  recordGatewayState(context, attachment, "programmed");
}

/** Tells a driver that an endpoint is no longer the gateway. */
export async function revokeGateway(context: CnmContext, attachment: EndpointAttachment): Promise<void> {
  const { endpoint, network } = attachment;
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "revokeExternalConnectivity", () =>
    driver.revokeExternalConnectivity(driverNetwork(network), driverEndpoint(endpoint)),
  );
  recordGatewayState(context, attachment, undefined);
}

/** Marks an endpoint in a transaction as `pending`, before weft tells the driver that the endpoint is the gateway. */
export function putGatewayPending(
  { tables }: CnmContext,
  transaction: Transaction,
  { id }: EndpointRecord,
): void {
  tables.endpoints.change(transaction, id, (record) => withGatewayState(record, "pending"));
}

/** Marks an endpoint as `pending`, and then tells its driver that it is the gateway. */
async function programGateway(context: CnmContext, attachment: EndpointAttachment): Promise<void> {
  const { endpoint } = attachment;
  await context.store.transact((transaction) => putGatewayPending(context, transaction, endpoint));
  context.tables.setEndpoint(
    withGatewayState(context.tables.endpoints.get(endpoint.id) ?? endpoint, "pending"),
  );
  await tellGateway(context, attachment);
}

/** Whether the endpoint's driver keeps its own state, so that weft must record what it told the driver. */
function hasImperativeDriver(context: CnmContext, { network }: EndpointAttachment): boolean {
  return driverOf(context, network.driver).capabilities.imperative;
}

/** Records what a driver knows. If a crash loses this write, the driver is told again. */
function recordGatewayState(
  context: CnmContext,
  attachment: EndpointAttachment,
  state: "programmed" | undefined,
): void {
  if (!hasImperativeDriver(context, attachment)) return;
  const { tables, store } = context;
  const { id } = attachment.endpoint;
  const now = tables.endpoints.get(id);
  if (now !== undefined) tables.setEndpoint(withGatewayState(now, state));
  store.transactLater((transaction) =>
    tables.endpoints.change(transaction, id, (record) =>
      withGatewayState(record, tables.endpoints.get(id)?.join?.gatewayState),
    ),
  );
}

/** Returns the record unchanged if the endpoint is not connected to a sandbox. */
function withGatewayState(record: EndpointRecord, state: JoinRecord["gatewayState"]): EndpointRecord {
  return record.join === undefined ? record : { ...record, join: { ...record.join, gatewayState: state } };
}

/** Called when a driver refuses a call. */
type OnError = (attachment: EndpointAttachment, error: unknown) => void;

/**
 * Tells imperative drivers which endpoints provide default gateways, if a crash interrupted such a call. This runs in
 * the background, so that a slow driver does not delay the start. A call that may have been made is revoked first.
 */
export function restoreGateways(context: CnmContext, onError: OnError): void {
  for (const { id, state } of context.tables.sandboxes.all()) {
    if (state === "deleting" || gatewayMismatches(context, id).length === 0) continue;
    const leaving = [...context.tables.endpoints.all()].filter(
      ({ join }) => join?.sandbox === id && join.leaving === true,
    );
    // Takes the lock before any operation can: an operation that has it may wait for all background work.
    const restored = context.locks.run(sandboxOwner(id), async () => {
      // The former gateway must be revoked before the new one is programmed.
      for (const endpoint of leaving) await context.background.settled(endpointOwner(endpoint.id));
      for (const one of gatewayMismatches(context, id)) await correct(context, one, onError);
    });
    context.background.start(sandboxOwner(id), () => restored);
  }
}

/** An endpoint whose driver has outdated information about the gateway. */
interface GatewayMismatch {
  readonly attachment: EndpointAttachment;
  readonly isGateway: boolean;
}

/** Returns the endpoints of a sandbox whose drivers have outdated information. The gateway comes last. */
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

async function correct(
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
