// Connecting a container to a network, as `docker network connect` does. Like every operation, it only validates,
// allocates and commits records. plans/planner.ts turns them into interfaces, routes, rules and DNS names, which
// commit/commit.ts applies. records/endpoint-state.ts lists the states that the endpoint passes through.

import { type Id, WeftError } from "../../../core/index.ts";
import { isKernelError } from "../../../linux/kernel/index.ts";
import type { Driver, JoinResult } from "../../drivers/index.ts";
import type { CnmContext } from "../context/context.ts";
import { callDriver, parseJoinResult, writeAhead } from "../context/driver-calls.ts";
import { updateEndpoint, withLocks } from "../context/locks.ts";
import { updateNetworkFacts } from "../host-facts/changed-facts.ts";
import { disablesIpv6, withoutIpv6 } from "../plans/disabled-ipv6.ts";
import { driverEndpoint, driverNetwork, sandboxNetns } from "../plans/driver-views.ts";
import { endpointOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { assertEnforceable } from "../policies/gaps.ts";
import { rebind } from "../published-ports/port-bindings.ts";
import { type ConnectedEndpoint, markedConnected, withoutState } from "../records/endpoint-state.ts";
import { attachmentsOf, endpointOf, networkOf, sandboxOf } from "../records/lookups.ts";
import { freeInterfaceName } from "../records/names.ts";
import type { EndpointRecord, JoinRecord, SandboxRecord } from "../records/records.ts";
import { probeAddresses, probedLink } from "./address-conflicts.ts";
import { allocateEndpoint, createInDriver } from "./create-endpoint.ts";
import {
  checkJoin,
  type EndpointOptions,
  type JoinOptions,
  otherJoins,
  rejectConfigOnly,
  withInterfaceName,
} from "./endpoint-options.ts";
import { offerGateway } from "./gateway.ts";
import { dropStaleRemotes, unwatchRemotes, watchRemotes } from "./remote-endpoints.ts";
import { discardIfAllocated, rollBackEndpoint } from "./remove-endpoint.ts";

export interface ConnectRequest {
  readonly network: Id;
  readonly sandbox: Id;
  /** The ID of an existing endpoint, or options for a new one. */
  readonly endpoint: Id | NewEndpoint;
  readonly join: JoinOptions;
}

export interface NewEndpoint extends EndpointOptions {
  /** Default: the container name. */
  readonly name?: string | undefined;
}

/**
 * Connects an endpoint to a sandbox, creating it first if needed. Resolves once the interface is up and the
 * endpoint's DNS names are published.
 *
 * Throws ENDPOINT_JOINED, INTERFACE_NAME_IN_USE, ADDRESS_CONFLICT, or an IPAM, driver or kernel error. On
 * failure, a new endpoint is deleted and an existing one stays disconnected.
 */
export async function connect(context: CnmContext, request: ConnectRequest): Promise<EndpointRecord> {
  // Await only what is pending, so that operations normally get the locks in the order of their calls.
  const factsUpdate = updateNetworkFacts(context, request.network);
  if (factsUpdate !== undefined) await factsUpdate;
  // A policy update goes first, so that a new stack's first task isn't left unprotected.
  if (context.policyState.changing !== undefined) await context.policyState.changing;
  const link = probedLink(context, networkOf(context, request.network));
  const probed = link === undefined ? undefined : await probeFirst(context, request, link);

  const connected = withLocks(context, request.network, request.sandbox, async () => {
    // Validate, and allocate a name and addresses.
    probed?.guard.check();
    const { network, sandbox, options } = await validate(context, request);
    const { id } = probed ?? (await findOrAllocate(context, request, sandbox));
    try {
      // Get the gateways and routes from the driver, and reserve the ports that this network publishes.
      const endpoint = await joinNetwork(context, id, sandbox, options);
      const attachments = [...attachmentsOf(context, sandbox.id), { endpoint, network }];
      const ports = await rebind(context, sandbox, attachments);
      await dropStaleRemotes(context, endpoint);

      // Commit. A new sandbox is written together with its first endpoint.
      const isFirst = sandbox.state === "draft";
      const bound: SandboxRecord = isFirst ? { ...ports.sandbox, state: "creating" } : ports.sandbox;
      const changes = { endpoints: [endpoint], sandboxes: [bound] };
      await context
        .commit(changes, "atomic", () => offerGateway(context, endpoint))
        .catch(ports.releaseAndThrow);
    } catch (error) {
      const explained = explainError(context, endpointOf(context, id), error);
      await rollBackEndpoint(context, id, error);
      unwatchRemotes(context, network, id);
      throw explained;
    }
    await updateEndpoint(context, id, markedConnected, "deferred");
    return endpointOf(context, id);
  });
  return connected.finally(probed?.end);
}

/**
 * Allocates the addresses early, and checks that no other machine on the physical network at `link` uses them. That
 * is slow, so it holds no lock. Call `end` once the connect has succeeded or failed.
 */
async function probeFirst(context: CnmContext, request: ConnectRequest, link: string) {
  const network = networkOf(context, request.network);
  const endpoint = await withLocks(context, request.network, request.sandbox, async () =>
    findOrAllocate(context, request, (await validate(context, request)).sandbox),
  );
  const given = typeof request.endpoint === "string" ? undefined : request.endpoint;
  try {
    const guard = await probeAddresses(
      context,
      { network, link, endpoint, signal: request.join.signal },
      given,
    );
    const end = () => {
      guard.stop();
      return discardIfAllocated(context, endpoint.id);
    };
    return { id: endpoint.id, guard, end };
  } catch (error) {
    await discardIfAllocated(context, endpoint.id);
    throw error;
  }
}

async function findOrAllocate(
  context: CnmContext,
  { network, endpoint }: ConnectRequest,
  sandbox: SandboxRecord,
): Promise<EndpointRecord> {
  if (typeof endpoint === "string") return endpointOf(context, endpoint);
  return allocateEndpoint(
    context,
    networkOf(context, network),
    endpoint.name ?? sandbox.containerId,
    endpoint,
  );
}

/**
 * Validates a connect request and returns its records, first waiting for any disconnect in progress on the
 * endpoint. Throws NETWORK_NOT_FOUND, SANDBOX_NOT_FOUND, ENDPOINT_NOT_FOUND, ENDPOINT_JOINED, or any error
 * from {@link checkJoin}.
 */
async function validate(context: CnmContext, { endpoint: given, ...request }: ConnectRequest) {
  const isNew = typeof given !== "string";
  if (!isNew && endpointOf(context, given).state === "leaving")
    await context.background.settled(endpointOwner(given));
  const network = networkOf(context, request.network);
  const endpoint = isNew ? undefined : endpointOf(context, given);
  const sandbox = sandboxOf(context, request.sandbox);
  rejectConfigOnly(network);
  assertEnforceable(context, network);
  if (endpoint !== undefined && endpoint.state !== "disconnected")
    throw new WeftError(
      "ENDPOINT_JOINED",
      `another container is attached to the same network endpoint ${endpoint.name}`,
    );
  const options = withInterfaceName(request.join, (isNew ? given : endpoint)?.options);
  checkJoin(context, network, sandbox, otherJoins(context, sandbox), options);
  return { network, sandbox, options };
}

/**
 * Calls the driver's createEndpoint if the endpoint is new, and then its join. Leaves the endpoint `joining`, and
 * returns the record that connects it.
 */
async function joinNetwork(
  context: CnmContext,
  id: Id,
  sandbox: SandboxRecord,
  options: JoinOptions,
): Promise<ConnectedEndpoint> {
  const found = endpointOf(context, id);
  const network = networkOf(context, found.network);
  const driver = driverOf(context, network.driver);
  const isNew = found.state === "allocated";
  const created = isNew ? await createInDriver(context, found, options.signal, sandbox.ports) : found;

  await watchRemotes(context, network, id);
  const afterLeave = isNew ? "deleting" : "disconnected";
  const joining = { ...withoutState(created), state: "joining", afterLeave } as const;
  await context.commit({ endpoints: [joining] }, writeAhead(driver));
  const target = { sandboxId: sandbox.id, netns: sandboxNetns(context.paths, sandbox) };
  const call = () =>
    driver.join(driverNetwork(network), driverEndpoint(joining, sandbox.ports), target, options.signal);
  const result = parseJoinResult(driver, await callDriver(driver, "join", call, options.signal));

  let join = newJoin(context, driver, sandbox, options, result);
  if (network.ipv6 && disablesIpv6(context, sandbox, joining)) {
    if (!network.ipv4)
      throw new WeftError("INVALID_OPTION", `cannot disable IPv6 on the IPv6-only network ${network.name}`);
    join = withoutIpv6(join);
  }
  // If the next commit is undone, this is the record that it stores. Recovery needs the join to find any leftovers.
  await context.commit({ endpoints: [{ ...joining, join }] }, "memory");
  return { ...withoutState(created), state: "connecting", join };
}

/** Builds the record of a join, and picks its interface name. Throws INTERFACE_NAME_IN_USE. */
function newJoin(
  { tables, clock }: CnmContext,
  driver: Driver,
  sandbox: SandboxRecord,
  { priority = 0, links = {}, handover, interfaceName }: JoinOptions,
  result: JoinResult,
): JoinRecord {
  const others = tables.endpointsIn(sandbox.id).map(({ join }) => join);
  const taken = new Set(others.map(({ ifname }) => ifname));
  const isNamedByWeft = driver.capabilities.needsAddresses && handover === undefined;
  const aliases = Object.entries(links).map(([alias, name]) => ({ alias, name }));
  return {
    sandbox: sandbox.id,
    ifname: isNamedByWeft ? (interfaceName ?? freeInterfaceName(result.interfacePrefix ?? "eth", taken)) : "",
    order: Math.max(0, ...others.map(({ order }) => order)) + 1,
    since: clock.now(),
    priority,
    ...(aliases.length > 0 && { links: aliases }),
    ...(handover && { handover }),
    result,
  };
}

/** Lets the driver translate a kernel error into a more helpful one. */
function explainError(context: CnmContext, endpoint: EndpointRecord, error: unknown): unknown {
  if (!isKernelError(error)) return error;
  const network = networkOf(context, endpoint.network);
  const driver = driverOf(context, network.driver);
  return driver.explainError?.(driverNetwork(network), driverEndpoint(endpoint), error) ?? error;
}
