import { z } from "zod";
import {
  addressFromBigInt,
  addressToBigInt,
  contains,
  deepEqual,
  type Id,
  type IpAddress,
  lengthOf,
  type Prefix,
  rangeOf,
  WeftError,
} from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import { AddressText, arrayOf, IdText, recordOf } from "../../store/index.ts";
import { type AnyTable, ClusterTable } from "../cluster-table.ts";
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
}

/** All addresses that a holder has in a subnet. A holder is a node, or something that a feature gives addresses to. */
const AssignedAddresses = recordOf({
  network: IdText,
  holder: IdText,
  /** Grows with each change. */
  revision: z.number(),
  addresses: arrayOf(AddressText),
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
const takenTable = new ClusterTable({ name: "taken", schema: IdText, audience: "managers" });
/** The address that was chosen last, by `NETWORK/SUBNET`. */
const lastTable = new ClusterTable({ name: "last", schema: AddressText, audience: "managers" });
/** The tables of this file. */
export const addressTables: readonly AnyTable[] = [assignedTable, subscriptionTable, takenTable, lastTable];

/**
 * Gives a node addresses of an overlay network. Returns all addresses that the node has in the subnet afterwards.
 *
 * The node names the addresses that it has. The others become free, but only if the node knows the last answer. Otherwise
 * that answer was lost, or the request was under way for so long that the node has got new addresses since then.
 *
 * After a backup has replaced the manager's store, the node may know a later answer. An address that the node names is missing in the
 * answer if another holder has it.
 *
 * Throws ADDRESS_IN_USE and ADDRESS_OUT_OF_RANGE. Throws NO_AVAILABLE_ADDRESSES or QUOTA_EXCEEDED if the node would like further
 * addresses and gets none. The transaction then writes nothing.
 */
export function assignAddresses(
  transaction: Transaction,
  overlay: ClusterNetwork,
  node: Id,
  { subnet: prefix, kept, chosen, count, revision, quota = Number.POSITIVE_INFINITY }: AddressRequest,
): AssignedAddresses {
  const subnet = overlay.subnets.find((one) => one.subnet === prefix);
  if (subnet === undefined)
    throw new WeftError("INVALID_POOL", `network ${overlay.name} has no subnet ${prefix}`);
  const former = assignedTo(transaction, overlay.id, node, prefix);
  const own = former.addresses;
  const isFree = (address: IpAddress) =>
    (takenTable.get(transaction, `${overlay.id}/${address}`) ?? node) === node;

  // `held` has all addresses that the node will have. `assigned` lacks those that it has without knowing it.
  const named = new Set(kept);
  const held = new Set(revision >= former.revision ? own.filter((address) => named.has(address)) : own);
  const hold = (address: IpAddress) => {
    if (held.size < quota) held.add(address);
    return held.has(address);
  };
  const overQuota = () =>
    new WeftError(
      "QUOTA_EXCEEDED",
      `this node has ${held.size} addresses of subnet ${prefix} in network ${overlay.name}, and the others are kept for the other nodes: use another node, or a network with a larger subnet`,
    );
  const assigned = new Set(
    kept.filter((address) => isAssignable(subnet, address) && isFree(address) && hold(address)),
  );
  for (const address of chosen) {
    if (!isAssignable(subnet, address))
      throw new WeftError(
        "ADDRESS_OUT_OF_RANGE",
        `address ${address} is not an address for containers of network ${overlay.name}`,
      );
    if (!isFree(address))
      throw new WeftError("ADDRESS_IN_USE", `address ${address} is in use on another node`, {
        details: { network: overlay.id },
      });
    if (!hold(address)) throw overQuota();
    assigned.add(address);
  }
  const needed = assigned.size;
  const wanted = needed + count;
  for (const address of own) if (assigned.size < wanted && hold(address)) assigned.add(address);
  const more = Math.min(wanted - assigned.size, quota - held.size);
  for (const address of chooseFree(transaction, overlay.id, subnet, more, assigned)) assigned.add(address);
  if (count > 0 && assigned.size === needed)
    throw more <= 0
      ? overQuota()
      : new WeftError(
          "NO_AVAILABLE_ADDRESSES",
          `subnet ${prefix} of network ${overlay.name} has no free address`,
          { details: { network: overlay.id } },
        );

  for (const address of held) assigned.add(address);
  const addresses = [...assigned];
  if (revision === former.revision && deepEqual(addresses, kept) && deepEqual(addresses, own)) return former;
  return putAssigned(transaction, prefix, former, addresses);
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
  for (const address of before)
    if (!after.has(address)) takenTable.delete(transaction, `${network}/${address}`);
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

/** Whether a node has addresses of a network. */
export function holdsAddresses(reader: StoreReader, network: Id, node: Id): boolean {
  return assignedTable.list(reader, `${network}/${node}/`).some(({ addresses }) => addresses.length > 0);
}

/** Makes all addresses of a network free, or only those of one holder. */
export function freeAll(transaction: Transaction, network: Id, holder?: Id): void {
  const prefix = holder === undefined ? `${network}/` : `${network}/${holder}/`;
  for (const { addresses } of assignedTable.list(transaction, prefix))
    for (const address of addresses) takenTable.delete(transaction, `${network}/${address}`);
  assignedTable.deleteAll(transaction, prefix);
  if (holder !== undefined) return;
  lastTable.deleteAll(transaction, prefix);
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

/** Whether an endpoint may have the address: it is neither the subnet's own nor its broadcast address, nor reserved. */
function isAssignable({ subnet, reserved }: ClusterSubnet, address: IpAddress): boolean {
  if (!contains(subnet, address) || Object.values(reserved).includes(address)) return false;
  const { family, first, last } = rangeOf(subnet);
  if (lengthOf(subnet) >= (family === 4 ? 31 : 127)) return true; // RFC 3021, RFC 6164
  const value = addressToBigInt(address);
  return value !== first && (family === 6 || value !== last);
}

/**
 * Returns free addresses of a subnet's range that are not in `assigned`: `count`, or fewer if there are no more. It begins
 * after the address that was chosen last, so that an address is not used again at once.
 */
function chooseFree(
  transaction: Transaction,
  network: Id,
  subnet: ClusterSubnet,
  count: number,
  assigned: ReadonlySet<IpAddress>,
): IpAddress[] {
  const { family, first, last } = rangeOf(subnet.range);
  const size = last - first + 1n;
  const key = `${network}/${subnet.subnet}`;
  const former = lastTable.get(transaction, key);
  const start = former === undefined ? 0n : addressToBigInt(former) + 1n - first;
  const chosen: IpAddress[] = [];
  for (let step = 0n; step < size && chosen.length < count; step++) {
    const address = addressFromBigInt(family, first + ((start + step) % size));
    const isFree = !assigned.has(address) && !takenTable.has(transaction, `${network}/${address}`);
    if (isFree && isAssignable(subnet, address)) chosen.push(address);
  }
  const end = chosen.at(-1);
  if (end !== undefined) lastTable.put(transaction, key, end);
  return chosen;
}
