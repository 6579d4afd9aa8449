import { familyOf, type Id, type MacAddress, newId, randomMac, WeftError } from "../../../core/index.ts";
import type { Transaction } from "../../../core/store/index.ts";
import type { Driver, EndpointResult } from "../../drivers/index.ts";
import { endpointLeases, writeLease } from "../../ipam/index.ts";
import { allocateOrWait, type CnmContext, throwIfAborted } from "../context/context.ts";
import { callDriver, parseEndpointResult } from "../context/driver-calls.ts";
import { findIpamDriver } from "../context/find-driver.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { endpointOwner, networkOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { networkOf } from "../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { allocateAddress, claimGateway, claimReserved } from "./allocate-address.ts";
import { checkEndpoint, type EndpointOptions } from "./endpoint-options.ts";
import { discardEndpoint } from "./remove-endpoint.ts";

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
    const prepared = await completeEndpoint(context, network, allocated, options.signal);
    const ready: EndpointRecord = { ...prepared.record, state: "ready" };
    try {
      await context.store.transact((transaction) => writeEndpoint(context, transaction, network, ready));
    } catch (error) {
      await prepared.discard();
      throw error;
    }
    context.tables.setEndpoint(ready);
    return ready;
  });
}

/**
 * An endpoint whose resources have been allocated. It has not been persisted yet, unless its driver has side
 * effects.
 */
export interface PreparedEndpoint {
  readonly record: EndpointRecord;
  /** Discards the endpoint. Failures are reported as events. */
  readonly discard: () => Promise<void>;
}

/**
 * Validates a new endpoint's options and allocates its name and addresses, without persisting it or calling
 * the driver. The caller must hold the network lock. The network cannot be deleted until
 * {@link completeEndpoint} or {@link discardEndpoint} is called.
 */
export async function allocateEndpoint(
  context: CnmContext,
  network: NetworkRecord,
  name: string,
  options: EndpointOptions,
): Promise<EndpointRecord> {
  throwIfAborted(options.signal);
  const { linkLocal, wanted, macAddress } = checkEndpoint(context, network, name, options);
  const driver = driverOf(context, network.driver);
  await checkEndpointLimit(context, network, driver);
  await findIpamDriver(context, network.ipamDriver);
  const id = options.id ?? newId(context.random);
  if (context.tables.endpoints.get(id) !== undefined)
    throw new WeftError("ENDPOINT_EXISTS", `endpoint ${id} already exists`);
  const mac = macAddress ?? (await newMacAddress(context, network));
  context.tables.claimEndpointName(network, name, id);
  let record: EndpointRecord = {
    id,
    network: network.id,
    name,
    state: "creating",
    addresses: [],
    ...(linkLocal.length === 0 ? {} : { linkLocal }),
    macAddress: mac,
    aliases: [...(options.aliases ?? [])],
    options: { ...options.options },
  };
  try {
    for (const [family, requested] of wanted) {
      const request = { ...options, requested, macAddress: record.macAddress };
      const take = async () =>
        claimGateway(context, network, requested) ??
        claimReserved(context, network, requested) ??
        (await allocateAddress(context, network, family, request));
      const address = await allocateOrWait(context, take);
      if (address !== undefined) record = { ...record, addresses: [...record.addresses, address] };
    }
    return record;
  } catch (error) {
    await discardEndpoint(context, network, record);
    throw error;
  }
}

/**
 * Calls the driver's createEndpoint for an allocated endpoint, and discards the endpoint on failure. `ports`
 * are the sandbox's ports, if known. The caller must hold the network lock.
 */
export async function completeEndpoint(
  context: CnmContext,
  network: NetworkRecord,
  allocated: EndpointRecord,
  signal: AbortSignal | undefined,
  ports?: SandboxRecord["ports"],
): Promise<PreparedEndpoint> {
  const driver = driverOf(context, network.driver);
  let record = allocated;
  let called = false;
  const discard = () => discardEndpoint(context, network, record, called);
  try {
    if (driver.capabilities.imperative)
      await context.store.transact((transaction) => writeEndpoint(context, transaction, network, allocated));
    called = true;
    const result = await callDriver(
      driver,
      "createEndpoint",
      () => driver.createEndpoint(driverNetwork(network), driverEndpoint(allocated, ports), signal),
      signal,
    );
    record = { ...record, ...mergeAddresses(driver, record, parseEndpointResult(driver, result)) };
    return { record, discard };
  } catch (error) {
    await discard();
    throw error;
  }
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
  { tables, background }: CnmContext,
  network: NetworkRecord,
  driver: Driver,
): Promise<void> {
  const limit = driver.endpointLimit?.(driverNetwork(network));
  if (limit === undefined) return;
  for (const { id, network: networkId, state } of [...tables.endpoints.all()])
    if (networkId === network.id && state === "deleting") await background.settled(endpointOwner(id));
  const names = [...tables.endpointsOf(network.id).keys()];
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

/** Writes an endpoint's record and address leases. */
export function writeEndpoint(
  { tables }: CnmContext,
  transaction: Transaction,
  network: NetworkRecord,
  record: EndpointRecord,
): void {
  tables.endpoints.put(transaction, record);
  for (const lease of endpointLeases(network.ipamDriver, record.id, record.addresses))
    writeLease(transaction, lease);
}
