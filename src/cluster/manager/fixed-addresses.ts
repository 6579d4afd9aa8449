import type { Id, IpAddress } from "../../core/index.ts";
import type { Transaction } from "../../store/index.ts";
import { fixedForOther, inUse, type NameOf, refuseUnassignable, subnetWith } from "./address-refusals.ts";
import { fixedTable, refuseUnleased, takenTable } from "./addresses.ts";
import type { ClusterNetwork } from "./records.ts";

/**
 * Reserves fixed addresses for `owner`. A node gets one only if it requests it and a feature allows it. Each
 * address must be free or have been released by a previous owner. Throws ADDRESS_OUT_OF_RANGE or
 * ADDRESS_IN_USE; see withFreeAddresses() for NO_AVAILABLE_ADDRESSES.
 */
export function fixAddresses(
  transaction: Transaction,
  network: ClusterNetwork,
  owner: Id,
  addresses: readonly IpAddress[],
  nameOf?: NameOf,
): void {
  for (const address of addresses) {
    const key = `${network.id}/${address}`;
    const [former, holder] = [fixedTable.get(transaction, key), takenTable.get(transaction, key)];
    if (former === owner) continue;
    if (former !== undefined && former !== network.id) throw fixedForOther(network, address, former, nameOf);
    const subnet = subnetWith(network, address);
    refuseUnassignable(network, subnet, address);
    if (former === undefined && holder !== undefined)
      throw inUse(transaction, network, address, holder, nameOf);
    refuseUnleased(transaction, network, subnet.subnet, [address]);
    fixedTable.put(transaction, key, owner);
  }
}

/** Releases `owner`'s fixed addresses in a network, except those in `kept`. */
export function unfixAddresses(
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
