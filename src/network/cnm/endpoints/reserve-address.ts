import {
  addressPart,
  type Family,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  type MacAddress,
  newId,
  WeftError,
} from "../../../core/index.ts";
import { allocateOrWait, type CnmContext } from "../context/context.ts";
import { networkOwner } from "../plans/owners.ts";
import { networkOf } from "../records/lookups.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord } from "../records/records.ts";
import { probedLink, withUnusedAddresses } from "./address-conflicts.ts";
import { allocateAddress, claimGateway, releaseAddresses, reservationKey } from "./allocate-address.ts";
import { newMacAddress } from "./create-endpoint.ts";

/**
 * An IP address reserved for a future endpoint, which claims it by requesting it as a static IP. Reservations
 * are kept in memory and do not survive a restart.
 */
export interface Reservation {
  readonly address: InterfaceAddress;
  /**
   * The MAC address the endpoint must use, since IPAM may have tied the IP to it. Undefined if the network
   * driver assigns MAC addresses.
   */
  readonly macAddress: MacAddress | undefined;
  /** Releases the address. A no-op if the reservation was already consumed or released. */
  release(): Promise<void>;
}

/**
 * Reserves the `requested` address, or else any address in the family that is unused on the network's link.
 * Throws any error from {@link allocateAddress}, ADDRESS_CONFLICT, or INVALID_IPAM_CONFIG if the IPAM driver
 * does not assign addresses.
 */
export async function reserveAddress(
  context: CnmContext,
  networkId: Id,
  family: Family,
  requested: IpAddress | undefined,
): Promise<Reservation> {
  const network = networkOf(context, networkId);
  const macAddress = await newMacAddress(context, network);
  const take = async () =>
    claimGateway(context, network, requested) ??
    (await allocateAddress(context, network, family, { requested, macAddress }));
  const allocated = await context.locks.run(networkOwner(network.id), () => allocateOrWait(context, take));
  if (allocated === undefined)
    throw new WeftError(
      "INVALID_IPAM_CONFIG",
      `the IPAM driver for network ${network.name} does not allocate addresses`,
    );
  const reserved =
    requested === undefined ? await unusedOnLink(context, network, family, allocated, macAddress) : allocated;

  const { reservations } = context;
  const key = reservationKey(network, addressPart(reserved.address));
  reservations.set(key, reserved);
  return {
    address: reserved.address,
    macAddress,
    async release() {
      if (reservations.get(key) !== reserved) return;
      reservations.delete(key);
      // A deleted network's addresses were released along with its subnets.
      if (context.tables.networks.get(network.id) !== undefined)
        await releaseAddresses(context, network, [reserved]);
    },
  };
}

/** Probes `allocated` for conflicts. If it is in use, releases it and returns the next free address. */
async function unusedOnLink(
  context: CnmContext,
  network: NetworkRecord,
  family: Family,
  allocated: AddressRecord,
  macAddress: MacAddress | undefined,
): Promise<AddressRecord> {
  const link = probedLink(context, network);
  if (link === undefined) return allocated;
  const endpoint: EndpointRecord = {
    id: newId(context.random),
    network: network.id,
    name: "a new endpoint",
    state: "allocated",
    addresses: [allocated],
    macAddress,
    aliases: [],
    options: {},
  };
  try {
    const { addresses } = await withUnusedAddresses(context, { network, link, endpoint, chosen: [family] });
    return addresses[0] ?? allocated;
  } catch (error) {
    await releaseAddresses(context, network, [allocated]);
    throw error;
  }
}
