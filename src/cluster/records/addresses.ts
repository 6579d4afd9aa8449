import { z } from "zod";
import {
  addressFromBigInt,
  addressToBigInt,
  contains,
  type Id,
  type IpAddress,
  type Prefix,
  rangeOf,
} from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { AddressText, arrayOf, IdText, recordOf } from "../../core/store/index.ts";
import { isAssignable } from "./address-errors.ts";
import { type AnyTable, ClusterTable } from "./cluster-table.ts";
import { leasedIn } from "./plugin-records.ts";
import { type ClusterNetwork, type ClusterSubnet, nodeTable } from "./records.ts";

/** The addresses in a subnet assigned to one holder: a node, or an object managed by a feature. */
const AssignedAddresses = recordOf({
  network: IdText,
  holder: IdText,
  /** Incremented on every change. */
  revision: z.number(),
  addresses: arrayOf(AddressText),
  /** Set if the node's last request reported that it exposes the network to the host. */
  exposed: z.literal(true).optional(),
});
export type AssignedAddresses = z.infer<typeof AssignedAddresses>;

/**
 * Assigned addresses, keyed by `NETWORK/HOLDER/SUBNET`. Replicated to the nodes on the network so that no
 * node can claim another's address.
 */
export const assignedTable = new ClusterTable({
  name: "assigned",
  schema: AssignedAddresses,
  audience: "subscribers",
});
/** Network subscriptions, keyed by `NODE/NETWORK`. Holding an address implies a subscription. */
export const subscriptionTable = new ClusterTable({
  name: "subscriptions",
  schema: IdText,
  audience: "one node",
  deleteWithNode: true,
  topicOf: (network) => network,
});
/** The holder of each address, keyed by `NETWORK/ADDRESS`. Enforces address uniqueness. */
export const takenTable = new ClusterTable({ name: "taken", schema: IdText, audience: "managers" });
/** The most recently allocated address, keyed by `NETWORK/SUBNET`. */
const cursorTable = new ClusterTable({ name: "last", schema: AddressText, audience: "managers" });
/**
 * The owner of each fixed address, keyed by `NETWORK/ADDRESS`. Replicated to all nodes so that none keeps a
 * fixed address as a spare. If the owner releases an address that a node still holds, the network is recorded
 * as the owner until the node also releases the address.
 */
export const fixedTable = new ClusterTable({
  name: "fixed-addresses",
  schema: IdText,
  audience: "all nodes",
});
export const addressTables: readonly AnyTable[] = [
  assignedTable,
  subscriptionTable,
  takenTable,
  cursorTable,
  fixedTable,
];

/** Whether an address is assigned or fixed. */
export function isAllocated(reader: StoreReader, network: Id, address: IpAddress): boolean {
  return takenTable.has(reader, `${network}/${address}`) || fixedTable.has(reader, `${network}/${address}`);
}

export function revokeAddress(
  transaction: Transaction,
  network: Id,
  holder: Id,
  subnet: Prefix,
  address: IpAddress,
): void {
  const previous = assignedTo(transaction, network, holder, subnet);
  putAssigned(
    transaction,
    subnet,
    previous,
    previous.addresses.filter((one) => one !== address),
  );
}

function free(transaction: Transaction, network: Id, address: IpAddress): void {
  const key = `${network}/${address}`;
  takenTable.delete(transaction, key);
  if (fixedTable.get(transaction, key) === network) fixedTable.delete(transaction, key);
}

/** Returns those of `addresses` that the network's IPAM plugin, if any, has not leased. */
export function unleased(
  reader: StoreReader,
  network: ClusterNetwork,
  addresses: readonly IpAddress[],
): readonly IpAddress[] {
  if (network.ipam === undefined || addresses.length === 0) return [];
  const leased = new Set(leasedIn(reader, network.id));
  return addresses.filter((address) => !leased.has(address));
}

/** Replaces a holder's addresses in a subnet, and returns the new record. */
export function putAssigned(
  transaction: Transaction,
  subnet: Prefix,
  previous: AssignedAddresses,
  addresses: readonly IpAddress[],
): AssignedAddresses {
  const { network, holder, revision } = previous;
  const [before, after] = [new Set(previous.addresses), new Set(addresses)];
  for (const address of before) if (!after.has(address)) free(transaction, network, address);
  for (const address of after)
    if (!before.has(address)) takenTable.put(transaction, `${network}/${address}`, holder);
  const record = { network, holder, revision: revision + 1, addresses };
  assignedTable.put(transaction, `${network}/${holder}/${subnet}`, record);
  return record;
}

/** Counts a network's addresses per holder, omitting holders that have none. */
export function holdersOf(reader: StoreReader, network: Id): ReadonlyMap<Id, number> {
  const counts = new Map<Id, number>();
  for (const { holder, addresses } of assignedTable.list(reader, `${network}/`))
    if (addresses.length > 0) counts.set(holder, (counts.get(holder) ?? 0) + addresses.length);
  return counts;
}

/** Records whether a node exposes a network. `assigned` is its current assignment in `subnet`. */
export function recordExposure(
  transaction: Transaction,
  subnet: Prefix,
  assigned: AssignedAddresses,
  exposed: true | undefined,
): void {
  const { network, holder } = assigned;
  if (assigned.exposed !== exposed)
    assignedTable.put(transaction, `${network}/${holder}/${subnet}`, { ...assigned, exposed });
}

/** Whether any node exposes the network to its host. */
export function isExposed(reader: StoreReader, network: Id): boolean {
  return assignedTable.list(reader, `${network}/`).some(({ exposed }) => exposed);
}

/**
 * Whether a node exposes the network to the host but has no containers on it. Such a node holds exactly one
 * address per subnet.
 */
export function onlyExposes(reader: StoreReader, network: Id, node: Id): boolean {
  return assignedTable
    .list(reader, `${network}/${node}/`)
    .every(({ addresses, exposed }) => exposed === true && addresses.length === 1);
}

export function holdsAddresses(reader: StoreReader, network: Id, node: Id): boolean {
  return assignedTable.list(reader, `${network}/${node}/`).some(({ addresses }) => addresses.length > 0);
}

/** Frees all of a network's addresses, or only those of `holder`. */
export function freeAll(transaction: Transaction, network: Id, holder?: Id): void {
  const prefix = holder === undefined ? `${network}/` : `${network}/${holder}/`;
  for (const { addresses } of assignedTable.list(transaction, prefix))
    for (const address of addresses) free(transaction, network, address);
  assignedTable.deleteAll(transaction, prefix);
  if (holder !== undefined) return;
  cursorTable.deleteAll(transaction, prefix);
  fixedTable.deleteAll(transaction, prefix);
  for (const { id } of nodeTable.list(transaction)) subscriptionTable.delete(transaction, `${id}/${network}`);
}

/** Subscribes a node to a network's records until the network is removed. */
export function subscribe(transaction: Transaction, node: Id, network: Id): void {
  if (!subscriptionTable.has(transaction, `${node}/${network}`))
    subscriptionTable.put(transaction, `${node}/${network}`, network);
}

/**
 * Advances the allocation cursor by 3/8 of each subnet after a restore, to skip addresses that were probably
 * allocated after the backup. Advancing by half would wrap back to them on a second restore.
 */
export function skipAhead(transaction: Transaction, { id, subnets }: ClusterNetwork): void {
  for (const { subnet, range } of subnets) {
    const { family, first, last } = rangeOf(range);
    const size = last - first + 1n;
    const key = `${id}/${subnet}`;
    const previous = cursorTable.get(transaction, key);
    const offset = previous === undefined ? 0n : addressToBigInt(previous) - first;
    cursorTable.put(
      transaction,
      key,
      addressFromBigInt(family, first + ((offset + (size * 3n) / 8n) % size)),
    );
  }
}

/** Returns a node's assignment in a subnet, or an empty one. */
export function assignedTo(reader: StoreReader, network: Id, node: Id, subnet: Prefix): AssignedAddresses {
  const known = assignedTable.get(reader, `${network}/${node}/${subnet}`);
  return known ?? { network, holder: node, revision: 0, addresses: [] };
}

/**
 * Picks up to `count` free addresses in the subnet's range, excluding `assigned`. Starts after the last
 * allocated address to avoid immediate reuse. With an IPAM plugin, only leased addresses are eligible.
 */
export function chooseFree(
  transaction: Transaction,
  { id: network, ipam }: ClusterNetwork,
  subnet: ClusterSubnet,
  count: number,
  assigned: ReadonlySet<IpAddress>,
): IpAddress[] {
  const isFree = (address: IpAddress) =>
    !assigned.has(address) && !isAllocated(transaction, network, address) && isAssignable(subnet, address);
  if (ipam !== undefined)
    return count > 0
      ? leasedIn(transaction, network)
          .filter((address) => contains(subnet.range, address) && isFree(address))
          .slice(0, count)
      : [];
  const { family, first, last } = rangeOf(subnet.range);
  const size = last - first + 1n;
  const key = `${network}/${subnet.subnet}`;
  const previous = cursorTable.get(transaction, key);
  const start = previous === undefined ? 0n : addressToBigInt(previous) + 1n - first;
  const chosen: IpAddress[] = [];
  for (let step = 0n; step < size && chosen.length < count; step++) {
    const address = addressFromBigInt(family, first + ((start + step) % size));
    if (isFree(address)) chosen.push(address);
  }
  const end = chosen.at(-1);
  if (end !== undefined) cursorTable.put(transaction, key, end);
  return chosen;
}
