import {
  addressToBigInt,
  contains,
  type Id,
  type IpAddress,
  lengthOf,
  type Prefix,
  rangeOf,
  shortId,
  WeftError,
} from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { AddressShortage } from "./plugin-records.ts";
import { type ClusterNetwork, type ClusterSubnet, nodeTable } from "./records.ts";

/** Whether an endpoint may use the address: not a network, broadcast, gateway or reserved one. */
export function isAssignable({ subnet, reserved, gateway }: ClusterSubnet, address: IpAddress): boolean {
  if (!contains(subnet, address) || address === gateway || Object.values(reserved).includes(address))
    return false;
  const { family, first, last } = rangeOf(subnet);
  if (lengthOf(subnet) >= (family === 4 ? 31 : 127)) return true; // RFC 3021, RFC 6164
  const value = addressToBigInt(address);
  return value !== first && (family === 6 || value !== last);
}

/** Returns the network's subnet that contains `address`. Throws ADDRESS_OUT_OF_RANGE. */
export function subnetWith({ name, subnets }: ClusterNetwork, address: IpAddress): ClusterSubnet {
  const found = subnets.find(({ subnet }) => contains(subnet, address));
  if (found !== undefined) return found;
  const all = subnets.map(({ subnet }) => subnet).join(" or ");
  throw new WeftError(
    "ADDRESS_OUT_OF_RANGE",
    `address ${address} is outside network ${name}. Choose an address in ${all}`,
  );
}

/** Throws ADDRESS_OUT_OF_RANGE unless {@link isAssignable}. */
export function assertAssignable({ name }: ClusterNetwork, subnet: ClusterSubnet, address: IpAddress): void {
  if (!isAssignable(subnet, address))
    throw new WeftError(
      "ADDRESS_OUT_OF_RANGE",
      `address ${address} cannot be assigned to containers on network ${name}`,
    );
}

/** Returns the display name of an address's owner, or undefined if the ID is unknown. */
export type NameOf = (id: Id) => string | undefined;

/**
 * Builds an ADDRESS_IN_USE error. It includes the network ID so that withFreeAddresses() can reclaim spare
 * addresses from the nodes and retry.
 */
export function addressInUseError(
  reader: StoreReader,
  { id }: ClusterNetwork,
  address: IpAddress,
  holder: Id,
  nameOf?: NameOf,
): WeftError {
  const node = nodeTable.get(reader, holder);
  const place = node === undefined ? `by ${describeOwner(holder, nameOf)}` : `on node ${node.hostname}`;
  return new WeftError("ADDRESS_IN_USE", `address ${address} is in use ${place}. Choose another address`, {
    details: { network: id },
  });
}

/** Returns the error for a fixed address that belongs to another owner. */
export function addressReservedError(
  { id }: ClusterNetwork,
  address: IpAddress,
  owner: Id,
  nameOf?: NameOf,
): WeftError {
  if (owner !== id)
    return new WeftError(
      "ADDRESS_IN_USE",
      `address ${address} is reserved for ${describeOwner(owner, nameOf)}. Choose another address`,
    );
  return new WeftError(
    "ADDRESS_IN_USE",
    `static address ${address} is still in use by a container. Try again after that container exits`,
    { details: { network: id } },
  );
}

function describeOwner(holder: Id, nameOf: NameOf | undefined): string {
  return nameOf?.(holder) ?? `${shortId(holder)} (see weft inspect ${shortId(holder)} on a manager)`;
}

export function addressQuotaError({ name }: ClusterNetwork, subnet: Prefix, count: number): WeftError {
  return new WeftError(
    "QUOTA_EXCEEDED",
    `this node has reached its quota of ${count} addresses in subnet ${subnet} of network ${name}. Use another node or a network with a larger subnet`,
  );
}

/**
 * Returns the error that tells withFreeAddresses() which addresses to obtain, either by recalling spares from
 * nodes or from the IPAM plugin.
 */
export function shortageError(
  { id, name, ipam }: ClusterNetwork,
  shortage: Omit<AddressShortage, "network">,
): WeftError {
  const message =
    shortage.chosen.length > 0
      ? `plugin ${ipam?.driver} did not allocate address ${shortage.chosen.join(", ")} on network ${name}`
      : `subnet ${shortage.subnet} of network ${name} has no free addresses`;
  return new WeftError("NO_AVAILABLE_ADDRESSES", message, {
    details: { network: id, ...(ipam && shortage) },
  });
}
