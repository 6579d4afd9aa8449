import { familyOf, type Id, type MacAddress, newId, randomMac, WeftError } from "../../../core/index.ts";
import type { Driver, EndpointResult } from "../../drivers/index.ts";
import { allocateOrWait, type CnmContext, throwIfAborted } from "../context/context.ts";
import { callDriver, parseEndpointResult, writeAhead } from "../context/driver-calls.ts";
import { findIpamDriver } from "../context/find-driver.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, networkOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { isDeleted, withoutState } from "../records/endpoint-state.ts";
import { endpointOf, endpointsUsing, networkOf } from "../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { allocateAddress, claimGateway, claimReserved } from "./allocate-address.ts";
import { checkEndpoint, type EndpointOptions } from "./endpoint-options.ts";
import { discardIfAllocated, rollBackEndpoint } from "./remove-endpoint.ts";

/**
 * Creates an endpoint and allocates its addresses. It gets an interface when it joins a sandbox. Throws
 * INVALID_NAME, ENDPOINT_EXISTS, ADDRESS_IN_USE, or an IPAM or driver error.
 */
export function createEndpoint(
  context: CnmContext,
  networkId: Id,
  name: string,
  options: EndpointOptions,
): Promise<EndpointRecord> {
  return context.locks.run(networkOwner(networkId), async () => {
    const network = networkOf(context, networkId);
    const allocated = await allocateEndpoint(context, network, name, options);
    try {
      const created = await createInDriver(context, allocated, options.signal);
      await context.commit({ endpoints: [{ ...withoutState(created), state: "disconnected" }] });
    } catch (error) {
      await rollBackEndpoint(context, allocated.id, error);
      throw error;
    }
    return endpointOf(context, allocated.id);
  });
}

/**
 * Validates a new endpoint's options, and allocates its name and addresses. The endpoint exists only in memory, in
 * state `allocated`. The caller must hold the network lock.
 */
export async function allocateEndpoint(
  context: CnmContext,
  network: NetworkRecord,
  name: string,
  options: EndpointOptions,
): Promise<EndpointRecord> {
  throwIfAborted(options.signal);
  const { linkLocal, wanted, macAddress: requestedMac } = checkEndpoint(context, network, name, options);
  await checkEndpointLimit(context, network, driverOf(context, network.driver));
  await findIpamDriver(context, network.ipamDriver);
  const id = options.id ?? newId(context.random);
  if (context.tables.endpoints.get(id) !== undefined)
    throw new WeftError("ENDPOINT_EXISTS", `endpoint ${id} already exists`);
  const macAddress = requestedMac ?? (await newMacAddress(context, network));
  context.tables.assertEndpointNameFree(network, name);

  let endpoint: EndpointRecord = {
    id,
    network: network.id,
    name,
    state: "allocated",
    addresses: [],
    ...(linkLocal.length === 0 ? {} : { linkLocal }),
    macAddress,
    aliases: [...(options.aliases ?? [])],
    options: { ...options.options },
  };
  await context.commit({ endpoints: [endpoint] }, "memory");
  try {
    for (const [family, requested] of wanted) {
      const take = async () =>
        claimGateway(context, network, requested) ??
        claimReserved(context, network, requested) ??
        (await allocateAddress(context, network, family, { ...options, requested, macAddress }));
      const address = await allocateOrWait(context, take);
      if (address === undefined) continue;
      endpoint = { ...endpoint, addresses: [...endpoint.addresses, address] };
      await context.commit({ endpoints: [endpoint] }, "memory");
    }
    return endpoint;
  } catch (error) {
    await discardIfAllocated(context, id);
    throw error;
  }
}

/**
 * Calls the driver's createEndpoint for an allocated endpoint, and returns the record with any addresses that the
 * driver assigned. `ports` are the sandbox's ports, if known. The caller must hold the network lock.
 */
export async function createInDriver(
  context: CnmContext,
  allocated: EndpointRecord,
  signal: AbortSignal | undefined,
  ports?: SandboxRecord["ports"],
): Promise<EndpointRecord> {
  const network = networkOf(context, allocated.network);
  const driver = driverOf(context, network.driver);
  const creating: EndpointRecord = { ...withoutState(allocated), state: "creating" };
  await context.commit({ endpoints: [creating] }, writeAhead(driver));
  const call = () => driver.createEndpoint(driverNetwork(network), driverEndpoint(creating, ports), signal);
  const result = parseEndpointResult(driver, await callDriver(driver, "createEndpoint", call, signal));
  return { ...creating, ...mergeAddresses(driver, creating, result) };
}

/** Returns a random MAC address for a new endpoint, or undefined if the driver assigns it. */
export async function newMacAddress(
  context: CnmContext,
  network: NetworkRecord,
): Promise<MacAddress | undefined> {
  const driver = driverOf(context, network.driver);
  const hasOwnMac =
    driver.capabilities.needsAddresses && driver.assignsMac?.(driverNetwork(network)) !== true;
  const { capabilities } = await findIpamDriver(context, network.ipamDriver);
  return hasOwnMac || capabilities.requiresMacAddress ? randomMac(context.random) : undefined;
}

/** Waits for pending deletions, then throws NETWORK_FULL if the network is at its endpoint limit. */
async function checkEndpointLimit(
  context: CnmContext,
  network: NetworkRecord,
  driver: Driver,
): Promise<void> {
  const limit = driver.endpointLimit?.(driverNetwork(network));
  if (limit === undefined) return;
  for (const { id } of context.tables.endpointsOn(network.id).filter(isDeleted))
    await context.background.settled(endpointOwner(id));
  const names = endpointsUsing(context, network.id).map(({ name }) => name);
  if (names.length < limit) return;
  throw new WeftError(
    "NETWORK_FULL",
    `network ${network.name} has reached its endpoint limit of ${limit} (in use by ${names.join(", ")})`,
  );
}

/**
 * Merges in driver-assigned addresses. Throws INVALID_DRIVER_RESPONSE if the driver changed an existing one.
 */
function mergeAddresses(
  driver: Driver,
  record: EndpointRecord,
  result: EndpointResult,
): Pick<EndpointRecord, "addresses" | "macAddress"> {
  const fail = (what: string, given: unknown, returned: unknown) => {
    throw new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `driver ${driver.name} modified interface ${what} from ${String(given)} to ${String(returned)}`,
    );
  };
  if (
    result.macAddress !== undefined &&
    record.macAddress !== undefined &&
    result.macAddress !== record.macAddress
  ) {
    fail("MAC address", record.macAddress, result.macAddress);
  }
  const addresses = [...record.addresses];
  for (const address of result.addresses ?? []) {
    const given = record.addresses.find((one) => familyOf(one.address) === familyOf(address));
    if (given === undefined) addresses.push({ poolId: "", address });
    else if (given.address !== address) fail("address", given.address, address);
  }
  return { addresses, macAddress: record.macAddress ?? result.macAddress };
}
