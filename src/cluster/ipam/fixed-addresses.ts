import type { Id, IpAddress } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import {
  addressInUse,
  addressReservedError,
  assertAssignable,
  missingAddresses,
  type NameOf,
  type Shortage,
  subnetWith,
} from "../records/address-errors.ts";
import { fixedTable, takenTable, unleased } from "../records/addresses.ts";
import type { ClusterNetwork } from "../records/records.ts";

/**
 * Reserves static addresses for `owner`. Nodes can only use them if a `mayUseFixed` hook allows it. Each
 * address must be free or have been released by a previous owner. Throws ADDRESS_OUT_OF_RANGE or
 * ADDRESS_IN_USE. If a shortage is returned, the caller must abort the transaction.
 */
export function pinAddresses(
  transaction: Transaction,
  network: ClusterNetwork,
  owner: Id,
  addresses: readonly IpAddress[],
  nameOf?: NameOf,
): Shortage | undefined {
  for (const address of addresses) {
    const key = `${network.id}/${address}`;
    const [previous, holder] = [fixedTable.get(transaction, key), takenTable.get(transaction, key)];
    if (previous === owner) continue;
    if (previous !== undefined && previous !== network.id)
      throw addressReservedError(address, previous, nameOf);
    const subnet = subnetWith(network, address);
    assertAssignable(network, subnet, address);
    if (previous === undefined && holder !== undefined)
      return addressInUse(transaction, network, address, holder, nameOf);
    if (unleased(transaction, network, [address]).length > 0)
      return missingAddresses(network, subnet.subnet, [address], 0);
    fixedTable.put(transaction, key, owner);
  }
  return undefined;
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
