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
import type { AddressOrder } from "./plugin-records.ts";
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

/** A failed allocation that may succeed once nodes release their spares or the IPAM plugin leases more. */
export interface Shortage {
  readonly network: Id;
  /** What to ask the IPAM plugin for. Unset if the address is in use, because the plugin can't help then. */
  readonly missing?: AddressOrder;
  /** What to report if the shortage persists. */
  readonly error: WeftError;
}

/** Returns the shortage for an address that has another holder, possibly just as a spare. */
export function addressInUse(
  reader: StoreReader,
  { id }: ClusterNetwork,
  address: IpAddress,
  holder: Id,
  nameOf?: NameOf,
): Shortage {
  const node = nodeTable.get(reader, holder);
  const place = node === undefined ? `by ${describeOwner(holder, nameOf)}` : `on node ${node.hostname}`;
  const message = `address ${address} is in use ${place}. Choose another address`;
  return { network: id, error: new WeftError("ADDRESS_IN_USE", message) };
}

/** Returns the shortage for a fixed address that its owner has released but a node still holds. */
export function addressStillInUse({ id }: ClusterNetwork, address: IpAddress): Shortage {
  const message = `static address ${address} is still in use by a container. Try again after that container exits`;
  return { network: id, error: new WeftError("ADDRESS_IN_USE", message) };
}

/** Returns the error for a fixed address that belongs to another owner. */
export function addressReservedError(address: IpAddress, owner: Id, nameOf?: NameOf): WeftError {
  return new WeftError(
    "ADDRESS_IN_USE",
    `address ${address} is reserved for ${describeOwner(owner, nameOf)}. Choose another address`,
  );
}

function describeOwner(holder: Id, nameOf: NameOf | undefined): string {
  return nameOf?.(holder) ?? `${shortId(holder)} (see weft inspect ${shortId(holder)} on a manager)`;
}

export function addressLimitError({ name }: ClusterNetwork, subnet: Prefix, count: number): WeftError {
  return new WeftError(
    "QUOTA_EXCEEDED",
    `this node has reached the limit of ${count} addresses in subnet ${subnet} of network ${name}. Use another node or network`,
  );
}

/** Returns the shortage for `chosen` addresses that aren't leased, or for `count` that aren't free. */
export function missingAddresses(
  { id: network, name, ipam }: ClusterNetwork,
  subnet: Prefix,
  chosen: readonly IpAddress[],
  count: number,
): Shortage {
  const message =
    chosen.length > 0
      ? `plugin ${ipam?.driver} did not allocate address ${chosen.join(", ")} on network ${name}`
      : `subnet ${subnet} of network ${name} has no free addresses`;
  const error = new WeftError("NO_AVAILABLE_ADDRESSES", message);
  return { network, missing: { network, subnet, chosen, count }, error };
}
