import { z } from "zod";
import {
  addressFromBigInt,
  addressToBigInt,
  contains,
  deepEqual,
  type Id,
  type IpAddress,
  type Prefix,
  rangeOf,
  WeftError,
} from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { AddressText, arrayOf, IdText, recordOf } from "../../core/store/index.ts";
import {
  addressInUseError,
  addressQuotaError,
  addressReservedError,
  assertAssignable,
  isAssignable,
  type NameOf,
  shortageError,
} from "./address-errors.ts";
import { type AnyTable, ClusterTable } from "./cluster-table.ts";
import { leasedIn } from "./plugin-records.ts";
import { type ClusterNetwork, type ClusterSubnet, nodeTable } from "./records.ts";

/** The addresses a node holds in one subnet, and those it is requesting. */
export interface AddressRequest {
  readonly subnet: Prefix;
  /** Addresses the node currently holds, whether in use or spare. */
  readonly kept: readonly IpAddress[];
  /** Specific additional addresses requested by a user. */
  readonly chosen: readonly IpAddress[];
  /** Number of additional addresses to allocate. The node gets fewer if the subnet runs out. */
  readonly count: number;
  /** The last {@link AssignedAddresses} revision the node has seen, or 0 if none. */
  readonly revision: number;
  /** Maximum addresses the node may hold. Existing ones are never revoked. Default: unlimited. */
  readonly quota?: number;
  /** Resolves an address owner's ID to a name for error messages. By default the ID is shown. */
  readonly nameOf?: NameOf;
  /** Addresses to skip in dynamic allocation, because the caller will request them explicitly. */
  readonly avoided?: readonly IpAddress[];
  /** Whether the node may use `owner`'s fixed addresses; see pinAddresses(). Default: false. */
  readonly mayUse?: (owner: Id) => boolean;
}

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

/**
 * Allocates addresses to a node and returns its full assignment in the subnet.
 *
 * The request lists the addresses the node holds. Unlisted ones are freed only if the node has seen the
 * latest revision. If it has not, either a response was lost or the request was delayed and the node has
 * received new addresses since.
 *
 * After a restore from backup, the node's revision may be ahead of the store's. A listed address is omitted
 * from the result if another holder has it or the IPAM plugin has not leased it.
 *
 * Throws ADDRESS_IN_USE or ADDRESS_OUT_OF_RANGE. Throws NO_AVAILABLE_ADDRESSES or QUOTA_EXCEEDED if more
 * addresses were requested and none could be allocated. Nothing is written on failure.
 */
export function assignAddresses(
  transaction: Transaction,
  network: ClusterNetwork,
  node: Id,
  {
    subnet: prefix,
    kept,
    chosen,
    count,
    revision,
    quota = Number.POSITIVE_INFINITY,
    mayUse,
    nameOf,
    avoided = [],
  }: AddressRequest,
): AssignedAddresses {
  const subnet = network.subnets.find((one) => one.subnet === prefix);
  if (subnet === undefined)
    throw new WeftError("INVALID_POOL", `network ${network.name} has no subnet ${prefix}`);
  const previous = assignedTo(transaction, network.id, node, prefix);
  const own = previous.addresses;
  const ownerOf = (address: IpAddress) => fixedTable.get(transaction, `${network.id}/${address}`);
  const holderOf = (address: IpAddress) => takenTable.get(transaction, `${network.id}/${address}`);
  /** Whether the node may take an address. Revokes a fixed address from its previous holder. */
  const claim = (address: IpAddress) => {
    const [owner, holder] = [ownerOf(address), holderOf(address)];
    if (owner === undefined || holder === node) return (holder ?? node) === node;
    if (!mayUse?.(owner)) return false;
    if (holder !== undefined) revokeAddress(transaction, network.id, holder, prefix, address);
    return true;
  };
  const leased = network.ipam && new Set(leasedIn(transaction, network.id));
  const isLeased = (address: IpAddress) => leased?.has(address) ?? true;

  // Unlike `assigned`, `held` may include addresses that the node doesn't know it was given.
  const reported = new Set(kept);
  const held = new Set(revision >= previous.revision ? own.filter((address) => reported.has(address)) : own);
  const hold = (address: IpAddress) => {
    if (held.size < quota) held.add(address);
    return held.has(address);
  };
  const assigned = new Set(
    kept.filter(
      (address) => isAssignable(subnet, address) && isLeased(address) && claim(address) && hold(address),
    ),
  );
  for (const address of chosen) {
    assertAssignable(network, subnet, address);
    const owner = ownerOf(address);
    if (owner !== undefined && !mayUse?.(owner)) throw addressReservedError(network, address, owner, nameOf);
    if (!claim(address))
      throw addressInUseError(transaction, network, address, holderOf(address) ?? node, nameOf);
    if (!hold(address)) throw addressQuotaError(network, prefix, held.size);
    assigned.add(address);
  }
  assertLeased(
    transaction,
    network,
    prefix,
    chosen.filter((address) => !own.includes(address)),
  );
  const needed = assigned.size;
  const wanted = needed + count;
  for (const address of own)
    if (assigned.size < wanted && ownerOf(address) === undefined && hold(address)) assigned.add(address);
  const more = Math.min(wanted - assigned.size, quota - held.size);
  for (const address of chooseFree(transaction, network, subnet, more, new Set([...assigned, ...avoided])))
    assigned.add(address);
  if (count > 0 && assigned.size === needed)
    throw more <= 0
      ? addressQuotaError(network, prefix, held.size)
      : shortageError(network, { subnet: prefix, chosen: [], count: more });

  for (const address of held) assigned.add(address);
  const addresses = [...assigned];
  if (revision === previous.revision && deepEqual(addresses, kept) && deepEqual(addresses, own))
    return previous;
  return putAssigned(transaction, prefix, previous, addresses);
}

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

/** Throws unless the network's IPAM plugin, if any, has leased all of `addresses`. */
export function assertLeased(
  reader: StoreReader,
  network: ClusterNetwork,
  subnet: Prefix,
  addresses: readonly IpAddress[],
): void {
  if (network.ipam === undefined || addresses.length === 0) return;
  const leased = new Set(leasedIn(reader, network.id));
  const chosen = addresses.filter((address) => !leased.has(address));
  if (chosen.length > 0) throw shortageError(network, { subnet, chosen, count: 0 });
}

/** Replaces a holder's addresses in a subnet, and returns the new record. */
function putAssigned(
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
function chooseFree(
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
