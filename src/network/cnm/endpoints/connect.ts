import { type Family, type Id, WeftError } from "../../../core/index.ts";
import type { Transaction } from "../../../core/store/index.ts";
import { isKernelError } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { Driver } from "../../drivers/index.ts";
import { type CnmContext, leavesObjectsInKernel, takeDown } from "../context/context.ts";
import { callDriver, parseJoinResult } from "../context/driver-calls.ts";
import { withLocks } from "../context/locks.ts";
import { updateNetworkFacts } from "../host-facts/changed-facts.ts";
import { inGatewayOrder } from "../plans/default-route.ts";
import { disablesIpv6, withoutIpv6 } from "../plans/disabled-ipv6.ts";
import { driverEndpoint, driverNetwork, sandboxNetns } from "../plans/driver-views.ts";
import { endpointPlan } from "../plans/endpoint-plan.ts";
import { endpointOwner, networkOwner, sandboxOwner } from "../plans/owners.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { clientPlans } from "../plans/services/service-plans.ts";
import { driverOf } from "../plans/view.ts";
import { assertEnforceable } from "../policies/gaps.ts";
import { dropStaleLostPorts, type Rebinding, rebind } from "../published-ports/port-bindings.ts";
import { attachmentsOf, endpointOf, isOnHost, networkOf, sandboxOf } from "../records/lookups.ts";
import { freeInterfaceName } from "../records/names.ts";
import type { EndpointRecord, JoinRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { type EndpointGuard, guardEndpoint, probedLink, withUnusedAddresses } from "./address-conflicts.ts";
import { assertGatewayFree } from "./allocate-address.ts";
import { allocateEndpoint, completeEndpoint, writeEndpoint } from "./create-endpoint.ts";
import {
  checkJoin,
  type EndpointOptions,
  type JoinOptions,
  linkLocalAddresses,
  otherJoins,
  rejectConfigOnly,
  withInterfaceName,
} from "./endpoint-options.ts";
import { moveGateway, newGatewayRecord } from "./gateway.ts";
import {
  applyFirstJoin,
  deleteReplacedRemotes,
  remotesAfterLeave,
  unwatchRemotes,
  watchRemotes,
} from "./remote-endpoints.ts";
import { discardEndpoint } from "./remove-endpoint.ts";

export interface ConnectRequest {
  readonly network: Id;
  readonly sandbox: Id;
  /** The ID of an existing endpoint, or options for a new one. */
  readonly endpoint: Id | NewEndpoint;
  readonly join: JoinOptions;
}

export interface NewEndpoint extends EndpointOptions {
  readonly name: string;
}

/** The records for a validated connect request. */
interface Checked {
  readonly network: NetworkRecord;
  readonly sandbox: SandboxRecord;
  readonly join: JoinOptions;
}

/**
 * Connects an endpoint to a sandbox, creating it first if needed, like `docker network connect`. Resolves
 * once the interface is up and the endpoint's DNS names are published.
 *
 * On a network with a physical link, the addresses are first probed for conflicts. No lock is held during the
 * probe, so endpoints can probe concurrently.
 *
 * Throws ENDPOINT_JOINED, INTERFACE_NAME_IN_USE, ADDRESS_CONFLICT, or an IPAM, driver or kernel error. On
 * failure, a new endpoint is deleted and an existing one stays disconnected.
 */
export async function connect(context: CnmContext, request: ConnectRequest): Promise<EndpointRecord> {
  const { endpoint: given, join } = request;
  const isNew = typeof given !== "string";
  const factsUpdate = updateNetworkFacts(context, request.network);
  if (factsUpdate !== undefined) await factsUpdate;
  // Wait for any policy update in progress, so that a new stack's first task isn't left unprotected.
  if (context.policyState.changing !== undefined) await context.policyState.changing;

  const first = await withLocks(context, request.network, request.sandbox, async () => {
    const checked = await check(context, request);
    const link = probedLink(context, checked.network);
    const endpoint = isNew
      ? await allocateEndpoint(context, checked.network, given.name, given)
      : endpointOf(context, given);
    if (link === undefined) return { joined: await attach(context, checked, endpoint, isNew) };
    return { network: checked.network, endpoint, link };
  });
  if ("joined" in first) return first.joined;

  const { network, link } = first;
  let { endpoint } = first;
  let guard: EndpointGuard | undefined;
  let isDiscardable = isNew;
  try {
    const chosen = isNew ? familiesToChoose(given) : [];
    const avoidedAddresses = isNew ? given.avoidedAddresses : undefined;
    const search = { network, link, endpoint, chosen, avoidedAddresses, signal: join.signal };
    endpoint = await withUnusedAddresses(context, search);
    guard = guardEndpoint(context, link, endpoint);
    return await withLocks(context, request.network, request.sandbox, async () => {
      guard?.check();
      // The sandbox, the network and other endpoints may have changed during the probe.
      const checked = await check(context, request);
      if (isNew) {
        linkLocalAddresses(context.tables, network, given.linkLocalAddresses ?? []);
        assertGatewayFree(context, network, endpoint);
      }
      isDiscardable = false; // from here on attach() discards a new endpoint if it fails
      return attach(context, checked, endpoint, isNew);
    });
  } catch (error) {
    if (isDiscardable)
      await context.locks.run(networkOwner(network.id), () => discardEndpoint(context, network, endpoint));
    throw error;
  } finally {
    guard?.stop();
  }
}

/**
 * Validates a connect request and returns its records, first waiting for any disconnect in progress on the
 * endpoint. Throws NETWORK_NOT_FOUND, SANDBOX_NOT_FOUND, ENDPOINT_NOT_FOUND, ENDPOINT_JOINED, or any error
 * from {@link checkJoin}.
 */
async function check(context: CnmContext, { endpoint: given, ...request }: ConnectRequest): Promise<Checked> {
  const isNew = typeof given !== "string";
  if (!isNew && endpointOf(context, given).join?.leaving === true)
    await context.background.settled(endpointOwner(given));
  const network = networkOf(context, request.network);
  const endpoint = isNew ? undefined : endpointOf(context, given);
  const sandbox = sandboxOf(context, request.sandbox);
  rejectConfigOnly(network);
  assertEnforceable(context, network);
  if (endpoint?.join !== undefined)
    throw new WeftError(
      "ENDPOINT_JOINED",
      `another container is attached to the same network endpoint ${endpoint.name}`,
    );
  const join = withInterfaceName(request.join, (isNew ? given : endpoint)?.options);
  checkJoin(context, network, sandbox, otherJoins(context, sandbox), join);
  return { network, sandbox, join };
}

/** Returns the address families for which the user requested no static IP. */
function familiesToChoose({ ipv4Address, ipv6Address }: EndpointOptions): readonly Family[] {
  const families: Family[] = [];
  if (ipv4Address === undefined) families.push(4);
  if (ipv6Address === undefined) families.push(6);
  return families;
}

/**
 * Finishes creating the endpoint and connects it: calls the driver, allocates host ports, writes the records,
 * configures the host, and moves the default gateway. The caller must hold the network and sandbox locks. On
 * failure, the endpoint is left disconnected, or deleted if it is new.
 */
async function attach(
  context: CnmContext,
  { network, sandbox, join: options }: Checked,
  allocated: EndpointRecord,
  isNew: boolean,
): Promise<EndpointRecord> {
  const { tables, store } = context;
  const driver = driverOf(context, network.driver);
  const prepared = isNew
    ? await completeEndpoint(context, network, allocated, options.signal, sandbox.ports)
    : { record: allocated, discard: undefined };
  const endpoint = prepared.record;
  const others = attachmentsOf(context, sandbox.id);
  // A new sandbox is recorded in the same transaction as its first endpoint.
  const isSandboxNew = !tables.sandboxes.isStored(store, sandbox.id);
  const write = (transaction: Transaction, joined: EndpointRecord, bound: SandboxRecord) => {
    if (isSandboxNew || bound !== sandbox) tables.sandboxes.put(transaction, bound);
    writeEndpoint(context, transaction, network, joined);
  };
  const base = initialJoin(context, sandbox.id, options);
  let join: JoinRecord = { ...base, ifname: "" };
  let isDriverCalled = false;
  let rebinding: Rebinding | undefined;
  try {
    await watchRemotes(context, network, endpoint.id);
    // Leave `state` unchanged: crash recovery uses it to tell whether the endpoint predates this join.
    if (driver.capabilities.imperative)
      await store.transact((transaction) => write(transaction, { ...endpoint, join }, sandbox));
    isDriverCalled = true;
    const view = { sandboxId: sandbox.id, netns: sandboxNetns(context.paths, sandbox) };
    const joining = driverEndpoint(endpoint, sandbox.ports);
    const call = () => driver.join(driverNetwork(network), joining, view, options.signal);
    const result = parseJoinResult(driver, await callDriver(driver, "join", call, options.signal));
    const interfaces = others.map((other) => other.endpoint.join?.ifname ?? "");
    const ifname =
      driver.capabilities.needsAddresses && options.handover === undefined
        ? (options.interfaceName ?? freeInterfaceName(result.interfacePrefix ?? "eth", new Set(interfaces)))
        : "";
    join = { ...base, ifname, result };
    if (network.ipv6 && disablesIpv6(context, sandbox, endpoint)) {
      if (!network.ipv4)
        throw new WeftError("INVALID_OPTION", `cannot disable IPv6 on the IPv6-only network ${network.name}`);
      join = withoutIpv6(join);
    }

    const attached: EndpointRecord = { ...endpoint, state: "creating", join };
    const all = [...others, { endpoint: attached, network }];
    const joined = newGatewayRecord(context, inGatewayOrder(others), inGatewayOrder(all)) ?? attached;
    rebinding = await rebind(context, sandbox, all);
    const { sandbox: bound } = rebinding;
    await store.transact((transaction) => write(transaction, joined, bound));
    const isFirst = !isOnHost(context, network.id);
    tables.setEndpoint(joined);
    tables.sandboxes.set(bound);
    const own = new Map([
      [sandboxOwner(sandbox.id), sandboxPlan(context, bound, [...others, { endpoint: joined, network }])],
      [endpointOwner(endpoint.id), endpointPlan(context, joined, bound)],
    ]);
    const replaced = deleteReplacedRemotes(context, joined);
    const changes = new Map([...own, ...replaced, ...clientPlans(context, joined)]);
    if (isFirst) await applyFirstJoin(context, joined, changes);
    else await context.reconciler.change(changes);
    dropStaleLostPorts(context.lostPorts, bound);
    await moveGateway(context, inGatewayOrder(others), inGatewayOrder(attachmentsOf(context, sandbox.id)));
  } catch (error) {
    // Release newly reserved host ports before the rollback, unless kernel rules still refer to them.
    if (!leavesObjectsInKernel(error)) rebinding?.undo();
    if (isDriverCalled) {
      const owner = endpointOwner(endpoint.id);
      context.background.start(owner, () =>
        detach(context, { network, endpoint, sandbox, join, isSandboxNew, cause: error }),
      );
      await context.background.settled(owner);
    }
    rebinding?.undo();
    unwatchRemotes(context, network, endpoint.id);
    await prepared.discard?.();
    throw explainError(driver, network, endpoint, error);
  }
  const ready: EndpointRecord = { ...endpointOf(context, endpoint.id), state: "ready" };
  tables.setEndpoint(ready);
  store.transactLater((transaction) => tables.endpoints.putReady(transaction, ready.id));
  return ready;
}

/** Returns the join record fields that are known before the driver is called. */
function initialJoin(
  { tables }: CnmContext,
  sandbox: Id,
  { priority = 0, links = {}, handover }: JoinOptions,
): Omit<JoinRecord, "ifname"> {
  const orders = tables.endpointsIn(sandbox).map(({ join }) => join?.order ?? 0);
  const list = Object.entries(links).map(([alias, name]) => ({ alias, name }));
  return {
    sandbox,
    order: Math.max(0, ...orders) + 1,
    priority,
    ...(list.length === 0 ? {} : { links: list }),
    ...(handover && { handover }),
  };
}

/** Lets the driver translate a kernel error into a more helpful one. */
function explainError(
  driver: Driver,
  network: NetworkRecord,
  endpoint: EndpointRecord,
  error: unknown,
): unknown {
  if (!isKernelError(error)) return error;
  return driver.explainError?.(driverNetwork(network), driverEndpoint(endpoint), error) ?? error;
}

/** A join that failed after the driver was called. */
interface FailedJoin {
  readonly network: NetworkRecord;
  /** The endpoint and the sandbox before the join. */
  readonly endpoint: EndpointRecord;
  readonly sandbox: SandboxRecord;
  readonly join: JoinRecord;
  readonly isSandboxNew: boolean;
  readonly cause: unknown;
}

/**
 * Rolls back a failed join. If the rollback fails too, it emits an event and leaves the endpoint marked as
 * leaving, so that a repair or the next startup finishes the disconnect.
 */
async function detach(
  context: CnmContext,
  { network, endpoint, sandbox, join, isSandboxNew, cause }: FailedJoin,
): Promise<void> {
  const driver = driverOf(context, network.driver);
  const { tables, store } = context;
  const leaving: EndpointRecord = { ...endpoint, join: { ...join, leaving: true } };
  tables.setEndpoint(leaving);
  const isRebound = tables.sandboxes.get(sandbox.id) !== sandbox;
  tables.sandboxes.set(sandbox);
  let final = leaving;
  const errors: unknown[] = [];
  try {
    // For a new sandbox, remove its kernel objects too. One of them may be what the kernel rejected.
    const own = isSandboxNew ? [] : sandboxPlan(context, sandbox, attachmentsOf(context, sandbox.id));
    const changes = new Map<string, readonly Wanted[]>([
      [sandboxOwner(sandbox.id), own],
      [endpointOwner(endpoint.id), []],
      ...clientPlans(context, leaving),
      ...remotesAfterLeave(context, [network.id]),
    ]);
    const { removed } = await takeDown(context, changes);
    await removed;
    await callDriver(driver, "leave", () => driver.leave(driverNetwork(network), driverEndpoint(endpoint)));
    if (!leavesObjectsInKernel(cause)) final = endpoint;
  } catch (error) {
    errors.push(error);
  }
  try {
    await store.transact((transaction) => {
      if (tables.endpoints.isStored(transaction, endpoint.id)) tables.endpoints.put(transaction, final);
      if (isRebound) tables.sandboxes.put(transaction, sandbox);
    });
  } catch (error) {
    errors.push(error);
  }
  tables.setEndpoint(final);
  for (const error of errors)
    context.events.emit({ event: "removal-failed", what: endpointOwner(endpoint.id), error });
}
