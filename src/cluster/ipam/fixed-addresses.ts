import type { Id, IpAddress } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import {
  addressInUseError,
  addressReservedError,
  assertAssignable,
  type NameOf,
  subnetWith,
} from "../records/address-errors.ts";
import { assertLeased, fixedTable, takenTable } from "../records/addresses.ts";
import type { ClusterNetwork } from "../records/records.ts";

/**
 * Reserves static addresses for `owner`. Nodes can only use them if a `mayUseFixed` hook allows it. Each
 * address must be free or have been released by a previous owner. Throws ADDRESS_OUT_OF_RANGE or
 * ADDRESS_IN_USE; see withFreeAddresses() for NO_AVAILABLE_ADDRESSES.
 */
export function pinAddresses(
  transaction: Transaction,
  network: ClusterNetwork,
  owner: Id,
  addresses: readonly IpAddress[],
  nameOf?: NameOf,
): void {
  for (const address of addresses) {
    const key = `${network.id}/${address}`;
    const [previous, holder] = [fixedTable.get(transaction, key), takenTable.get(transaction, key)];
    if (previous === owner) continue;
    if (previous !== undefined && previous !== network.id)
      throw addressReservedError(network, address, previous, nameOf);
    const subnet = subnetWith(network, address);
    assertAssignable(network, subnet, address);
    if (previous === undefined && holder !== undefined)
      throw addressInUseError(transaction, network, address, holder, nameOf);
    assertLeased(transaction, network, subnet.subnet, [address]);
    fixedTable.put(transaction, key, owner);
  }
}

/** Releases `owner`'s fixed addresses in a network, except those in `kept`. */
export function unpinAddresses(
  transaction: Transaction,
  network: Id,
  owner: Id,
  kept: readonly IpAddress[],
): void {
  for (const [key, other] of fixedTable.entries(transaction, `${network}/`)) {
    if (other !== owner || kept.some((address) => key === `${network}/${address}`)) continue;
    if (takenTable.has(transaction, key)) fixedTable.put(transaction, key, network);
    else fixedTable.delete(transaction, key);
  }
}
