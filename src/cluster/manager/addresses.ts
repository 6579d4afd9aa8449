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
import type { StoreReader, Transaction } from "../../store/index.ts";
import { AddressText, arrayOf, IdText, recordOf } from "../../store/index.ts";
import { type AnyTable, ClusterTable } from "../cluster-table.ts";
import { leasedIn } from "../plugins/records.ts";
import {
  fixedForOther,
  inUse,
  isAssignable,
  lacking,
  type NameOf,
  overQuota,
  refuseUnassignable,
} from "./address-refusals.ts";
import { type ClusterNetwork, type ClusterSubnet, nodeTable } from "./records.ts";

/** What a node says about its addresses in one subnet, and what it needs. */
export interface AddressRequest {
  readonly subnet: Prefix;
  /** The addresses that the node has, in use or spare. */
  readonly kept: readonly IpAddress[];
  /** Addresses that the node needs besides, because a user chose them. */
  readonly chosen: readonly IpAddress[];
  /** How many further addresses the node would like to have. It gets fewer if fewer are free. */
  readonly count: number;
  /** The revision of the last {@link AssignedAddresses} that the node knows. 0 if it knows none. */
  readonly revision: number;
  /** The most addresses that the node may have afterwards. It keeps more if it has more already. Default: no limit. */
  readonly quota?: number;
  /** Returns how messages call an owner or a holder that is no node. Default: by its id. */
  readonly nameOf?: NameOf;
  /** Addresses that the node must not get by chance, because the same transaction will choose them. */
  readonly avoided?: readonly IpAddress[];
  /** Whether the node may have the fixed addresses of an owner; see fixAddresses(). Default: no. */
  readonly mayUse?: (owner: Id) => boolean;
}

/** All addresses that a holder has in a subnet. A holder is a node, or something that a feature gives addresses to. */
const AssignedAddresses = recordOf({
  network: IdText,
  holder: IdText,
  /** Grows with each change. */
  revision: z.number(),
  addresses: arrayOf(AddressText),
  /** Set if the node has said in its last request that it has exposed the network. */
  exposed: z.literal(true).optional(),
});
export type AssignedAddresses = z.infer<typeof AssignedAddresses>;

/** Each holder's addresses, by `NETWORK/HOLDER/SUBNET`. The nodes on a network get them, so that none can claim another's address. */
export const assignedTable = new ClusterTable({
  name: "assigned",
  schema: AssignedAddresses,
  audience: "subscribers",
});
/** The networks whose records each node gets, by `NODE/NETWORK`. A node that has addresses of a network is among them. */
export const subscriptionTable = new ClusterTable({
  name: "subscriptions",
  schema: IdText,
  audience: "one node",
  endsWithNode: true,
  topicOf: (network) => network,
});
/** The holder of each address, by `NETWORK/ADDRESS`. This record makes an address unique. */
export const takenTable = new ClusterTable({ name: "taken", schema: IdText, audience: "managers" });
/** The address that was chosen last, by `NETWORK/SUBNET`. */
const lastTable = new ClusterTable({ name: "last", schema: AddressText, audience: "managers" });
/**
 * The owner of each fixed address, by `NETWORK/ADDRESS`. Nodes get this table, so that no node keeps a fixed address as a spare. If the
 * owner lets go while a node has the address, the network is the owner until the node lets go too.
 */
export const fixedTable = new ClusterTable({
  name: "fixed-addresses",
  schema: IdText,
  audience: "all nodes",
});
/** The tables of this file. */
export const addressTables: readonly AnyTable[] = [
  assignedTable,
  subscriptionTable,
  takenTable,
  lastTable,
  fixedTable,
];

/**
 * Gives a node addresses of a network. Returns all addresses that the node has in the subnet afterwards.
 *
 * The node names the addresses that it has. The others become free, but only if the node knows the last answer. Otherwise
 * that answer was lost, or the request was under way for so long that the node has got new addresses since then.
 *
 * After a backup has replaced the manager's store, the node may know a later answer. An address that the node names is missing in the
 * answer if another holder has it, or if the network's IPAM plugin has not given it.
 *
 * Throws ADDRESS_IN_USE and ADDRESS_OUT_OF_RANGE. Throws NO_AVAILABLE_ADDRESSES or QUOTA_EXCEEDED if the node would like further
 * addresses and gets none. The transaction then writes nothing.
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
  const former = assignedTo(transaction, network.id, node, prefix);
  const own = former.addresses;
  const ownerOf = (address: IpAddress) => fixedTable.get(transaction, `${network.id}/${address}`);
  const holderOf = (address: IpAddress) => takenTable.get(transaction, `${network.id}/${address}`);
  /** Whether the node can have an address. It takes a fixed one from its former holder, which may be lost. */
  const claim = (address: IpAddress) => {
    const [owner, holder] = [ownerOf(address), holderOf(address)];
    if (owner === undefined || holder === node) return (holder ?? node) === node;
    if (!mayUse?.(owner)) return false;
    if (holder !== undefined) takeAway(transaction, network.id, holder, prefix, address);
    return true;
  };
  const leased = network.ipam && new Set(leasedIn(transaction, network.id));
  const isLeased = (address: IpAddress) => leased?.has(address) ?? true;

  // `held` has all addresses that the node will have. `assigned` lacks those that it has without knowing it.
  const named = new Set(kept);
  const held = new Set(revision >= former.revision ? own.filter((address) => named.has(address)) : own);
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
    refuseUnassignable(network, subnet, address);
    const owner = ownerOf(address);
    if (owner !== undefined && !mayUse?.(owner)) throw fixedForOther(network, address, owner, nameOf);
    if (!claim(address)) throw inUse(transaction, network, address, holderOf(address) ?? node, nameOf);
    if (!hold(address)) throw overQuota(network, prefix, held.size);
    assigned.add(address);
  }
  refuseUnleased(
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
      ? overQuota(network, prefix, held.size)
      : lacking(network, { subnet: prefix, chosen: [], count: more });

  for (const address of held) assigned.add(address);
  const addresses = [...assigned];
  if (revision === former.revision && deepEqual(addresses, kept) && deepEqual(addresses, own)) return former;
  return putAssigned(transaction, prefix, former, addresses);
}

/** Whether somebody has an address, or it is fixed. */
export function isNeeded(reader: StoreReader, network: Id, address: IpAddress): boolean {
  return takenTable.has(reader, `${network}/${address}`) || fixedTable.has(reader, `${network}/${address}`);
}

/** Takes one address from its holder. */
export function takeAway(
  transaction: Transaction,
  network: Id,
  holder: Id,
  subnet: Prefix,
  address: IpAddress,
): void {
  const former = assignedTo(transaction, network, holder, subnet);
  putAssigned(
    transaction,
    subnet,
    former,
    former.addresses.filter((one) => one !== address),
  );
}

function free(transaction: Transaction, network: Id, address: IpAddress): void {
  const key = `${network}/${address}`;
  takenTable.delete(transaction, key);
  if (fixedTable.get(transaction, key) === network) fixedTable.delete(transaction, key);
}

/** An IPAM plugin has to agree to a chosen address. */
export function refuseUnleased(
  reader: StoreReader,
  network: ClusterNetwork,
  subnet: Prefix,
  addresses: readonly IpAddress[],
): void {
  if (network.ipam === undefined || addresses.length === 0) return;
  const leased = new Set(leasedIn(reader, network.id));
  const chosen = addresses.filter((address) => !leased.has(address));
  if (chosen.length > 0) throw lacking(network, { subnet, chosen, count: 0 });
}

/** Replaces a holder's addresses in a subnet, and returns the new record. */
function putAssigned(
  transaction: Transaction,
  subnet: Prefix,
  former: AssignedAddresses,
  addresses: readonly IpAddress[],
): AssignedAddresses {
  const { network, holder, revision } = former;
  const [before, after] = [new Set(former.addresses), new Set(addresses)];
  for (const address of before) if (!after.has(address)) free(transaction, network, address);
  for (const address of after)
    if (!before.has(address)) takenTable.put(transaction, `${network}/${address}`, holder);
  const record = { network, holder, revision: revision + 1, addresses };
  assignedTable.put(transaction, `${network}/${holder}/${subnet}`, record);
  return record;
}

/** Returns how many addresses of a network each holder has. Those without any are left out. */
export function holdersOf(reader: StoreReader, network: Id): ReadonlyMap<Id, number> {
  const counts = new Map<Id, number>();
  for (const { holder, addresses } of assignedTable.list(reader, `${network}/`))
    if (addresses.length > 0) counts.set(holder, (counts.get(holder) ?? 0) + addresses.length);
  return counts;
}

/** Records whether a node has exposed a network. `assigned` are its present addresses in `subnet`. */
export function noteExposure(
  transaction: Transaction,
  subnet: Prefix,
  assigned: AssignedAddresses,
  exposed: true | undefined,
): void {
  const { network, holder } = assigned;
  if (assigned.exposed !== exposed)
    assignedTable.put(transaction, `${network}/${holder}/${subnet}`, { ...assigned, exposed });
}

/** Whether a node is on a network only for its own programs. It then has one address in each subnet, and an endpoint would need another. */
export function onlyExposes(reader: StoreReader, network: Id, node: Id): boolean {
  return assignedTable
    .list(reader, `${network}/${node}/`)
    .every(({ addresses, exposed }) => exposed === true && addresses.length === 1);
}

/** Whether a node has addresses of a network. */
export function holdsAddresses(reader: StoreReader, network: Id, node: Id): boolean {
  return assignedTable.list(reader, `${network}/${node}/`).some(({ addresses }) => addresses.length > 0);
}

/** Makes all addresses of a network free, or only those of one holder. */
export function freeAll(transaction: Transaction, network: Id, holder?: Id): void {
  const prefix = holder === undefined ? `${network}/` : `${network}/${holder}/`;
  for (const { addresses } of assignedTable.list(transaction, prefix))
    for (const address of addresses) free(transaction, network, address);
  assignedTable.deleteAll(transaction, prefix);
  if (holder !== undefined) return;
  lastTable.deleteAll(transaction, prefix);
  fixedTable.deleteAll(transaction, prefix);
  for (const { id } of nodeTable.list(transaction)) subscriptionTable.delete(transaction, `${id}/${network}`);
}

/** Lets a node get the records of a network, until the network's end. */
export function subscribe(transaction: Transaction, node: Id, network: Id): void {
  if (!subscriptionTable.has(transaction, `${node}/${network}`))
    subscriptionTable.put(transaction, `${node}/${network}`, network);
}

/**
 * Continues the search for free addresses 3/8 of a subnet further. After a restore, the next addresses are the ones that nodes most
 * likely have got since the backup. With half a subnet, a second call would return to them.
 */
export function skipAhead(transaction: Transaction, { id, subnets }: ClusterNetwork): void {
  for (const { subnet, range } of subnets) {
    const { family, first, last } = rangeOf(range);
    const size = last - first + 1n;
    const key = `${id}/${subnet}`;
    const former = lastTable.get(transaction, key);
    const offset = former === undefined ? 0n : addressToBigInt(former) - first;
    lastTable.put(transaction, key, addressFromBigInt(family, first + ((offset + (size * 3n) / 8n) % size)));
  }
}

/** Returns the addresses that a node has in a subnet of a network. */
export function assignedTo(reader: StoreReader, network: Id, node: Id, subnet: Prefix): AssignedAddresses {
  const known = assignedTable.get(reader, `${network}/${node}/${subnet}`);
  return known ?? { network, holder: node, revision: 0, addresses: [] };
}

/**
 * Returns free addresses of a subnet's range that are not in `assigned`: `count`, or fewer if there are no more. It begins
 * after the address that was chosen last, so that an address is not used again at once. With an IPAM plugin, only what that has given is free.
 */
function chooseFree(
  transaction: Transaction,
  { id: network, ipam }: ClusterNetwork,
  subnet: ClusterSubnet,
  count: number,
  assigned: ReadonlySet<IpAddress>,
): IpAddress[] {
  const isFree = (address: IpAddress) =>
    !assigned.has(address) && !isNeeded(transaction, network, address) && isAssignable(subnet, address);
  if (ipam !== undefined)
    return count > 0
      ? leasedIn(transaction, network)
          .filter((address) => contains(subnet.range, address) && isFree(address))
          .slice(0, count)
      : [];
  const { family, first, last } = rangeOf(subnet.range);
  const size = last - first + 1n;
  const key = `${network}/${subnet.subnet}`;
  const former = lastTable.get(transaction, key);
  const start = former === undefined ? 0n : addressToBigInt(former) + 1n - first;
  const chosen: IpAddress[] = [];
  for (let step = 0n; step < size && chosen.length < count; step++) {
    const address = addressFromBigInt(family, first + ((start + step) % size));
    if (isFree(address)) chosen.push(address);
  }
  const end = chosen.at(-1);
  if (end !== undefined) lastTable.put(transaction, key, end);
  return chosen;
}
