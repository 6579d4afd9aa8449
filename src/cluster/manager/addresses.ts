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
import type { StoreKey, StoreReader, Transaction } from "../../store/index.ts";
import type { OverlayRecord, OverlaySubnet } from "./records.ts";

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

/** All addresses that a node has in a subnet. */
export interface AssignedAddresses {
  /** Grows with each change. */
  readonly revision: number;
  readonly addresses: readonly IpAddress[];
}

/**
 * Gives a node addresses of an overlay network. Returns all addresses that the node has in the subnet afterwards.
 *
 * The node names the addresses that it has. The others become free, but only if the node knows the last answer. Otherwise
 * that answer was lost, or the request was under way for so long that the node has got new addresses since then.
 *
 * An address that the node names is missing in the answer if another node has it. That happens only after the manager's state
 * was restored from a backup.
 *
 * Throws ADDRESS_IN_USE and ADDRESS_OUT_OF_RANGE. Throws NO_AVAILABLE_ADDRESSES or QUOTA_EXCEEDED if the node would like further
 * addresses and gets none. The transaction then writes nothing.
 */
export function assignAddresses(
  transaction: Transaction,
  overlay: OverlayRecord,
  node: Id,
  { subnet: prefix, kept, chosen, count, revision, quota = Number.POSITIVE_INFINITY }: AddressRequest,
): AssignedAddresses {
  const subnet = overlay.subnets.find((one) => one.subnet === prefix);
  if (subnet === undefined)
    throw new WeftError("INVALID_POOL", `network ${overlay.name} has no subnet ${prefix}`);
  const former = assignedTo(transaction, overlay.id, node, prefix);
  const own = former.addresses;
  const holder = (address: IpAddress) => transaction.get(takenKey(overlay.id, address));
  const isFree = (address: IpAddress) => [undefined, node].includes(holder(address) as Id | undefined); // as put below

  // `held` has all addresses that the node will have. `assigned` lacks those that it has without knowing it.
  const named = new Set(kept);
  const held = new Set(revision === former.revision ? own.filter((address) => named.has(address)) : own);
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
      throw new WeftError("ADDRESS_IN_USE", `address ${address} is in use on another node`);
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
        );

  for (const address of held) assigned.add(address);
  for (const address of own) if (!assigned.has(address)) transaction.delete(takenKey(overlay.id, address));
  for (const address of assigned)
    if (holder(address) === undefined) transaction.put(takenKey(overlay.id, address), node);
  const addresses = [...assigned];
  if (revision === former.revision && deepEqual(addresses, kept) && deepEqual(addresses, own)) return former;
  const now: AssignedAddresses = { revision: former.revision + 1, addresses };
  transaction.put(assignedKey(overlay.id, node, prefix), now);
  return now;
}

/** Returns how many addresses of a network each node or service has. Those without any are left out. */
export function holdersOf(reader: StoreReader, network: Id): ReadonlyMap<Id, number> {
  const counts = new Map<Id, number>();
  for (const { key, value } of reader.range(`${assignedFolder}${network}/`)) {
    const { holder, addresses } = readAssigned(key, value);
    if (addresses.length > 0) counts.set(holder, (counts.get(holder) ?? 0) + addresses.length);
  }
  return counts;
}

/** Whether a node has addresses of a network. */
export function holdsAddresses(reader: StoreReader, network: Id, node: Id): boolean {
  return [...reader.range(`${assignedFolder}${network}/${node}/`)].some(
    ({ key, value }) => readAssigned(key, value).addresses.length > 0,
  );
}

/** Reads an entry of {@link assignedFolder}. A deleted entry has the value null, and no addresses. */
export function readAssigned(key: StoreKey, value: unknown) {
  const [, network, holder] = key.split("/") as [string, Id, Id]; // as assignedKey() made it
  const addresses = (value as AssignedAddresses | null)?.addresses ?? []; // as assignAddresses() wrote it
  return { network, holder, addresses };
}

/** Makes all addresses of a network free, or only those of one node. */
export function freeAll(transaction: Transaction, network: Id, node?: Id): void {
  for (const { key, value } of [
    ...transaction.range(`${assignedFolder}${network}/${node === undefined ? "" : `${node}/`}`),
  ]) {
    const { addresses } = value as AssignedAddresses; // as assignAddresses() wrote it
    for (const address of addresses) transaction.delete(takenKey(network, address));
    transaction.delete(key);
  }
  if (node === undefined)
    for (const { key } of [...transaction.range(`${lastFolder}${network}/`)]) transaction.delete(key);
}

/**
 * Continues the search for free addresses half a subnet further. After a restore, the next addresses are the ones that nodes most
 * likely have got since the backup.
 */
export function skipAhead(transaction: Transaction, { id, subnets }: OverlayRecord): void {
  for (const { subnet, range } of subnets) {
    const { family, first, last } = rangeOf(range);
    const size = last - first + 1n;
    const key = `${lastFolder}${id}/${subnet}`;
    const former = transaction.get(key) as IpAddress | undefined; // chooseFree() wrote it
    const offset = former === undefined ? 0n : addressToBigInt(former) - first;
    transaction.put(key, addressFromBigInt(family, first + ((offset + size / 2n) % size)));
  }
}

/** Which addresses each node has: `assigned/NETWORK/NODE/SUBNET`. All nodes get it, so that no node can claim another's address. */
export const assignedFolder = "assigned/";
/** Which node has an address: `taken/NETWORK/ADDRESS`. This entry makes an address unique. */
const takenFolder = "taken/";
/** The last address that was chosen in a subnet: `last/NETWORK/SUBNET`. */
const lastFolder = "last/";

function takenKey(network: Id, address: IpAddress): StoreKey {
  return `${takenFolder}${network}/${address}`;
}

function assignedKey(network: Id, node: Id, subnet: Prefix): StoreKey {
  return `${assignedFolder}${network}/${node}/${subnet}`;
}

/** Returns the addresses that a node has in a subnet of a network. */
export function assignedTo(reader: StoreReader, network: Id, node: Id, subnet: Prefix): AssignedAddresses {
  const known = reader.get(assignedKey(network, node, subnet)) as AssignedAddresses | undefined; // as put above
  return known ?? { revision: 0, addresses: [] };
}

/** Whether an endpoint may have the address: it is neither the subnet's own nor its broadcast address, nor reserved. */
function isAssignable({ subnet, reserved }: OverlaySubnet, address: IpAddress): boolean {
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
  subnet: OverlaySubnet,
  count: number,
  assigned: ReadonlySet<IpAddress>,
): IpAddress[] {
  const { family, first, last } = rangeOf(subnet.range);
  const size = last - first + 1n;
  const key = `${lastFolder}${network}/${subnet.subnet}`;
  const former = transaction.get(key) as IpAddress | undefined; // as put below
  const start = former === undefined ? 0n : addressToBigInt(former) + 1n - first;
  const chosen: IpAddress[] = [];
  for (let step = 0n; step < size && chosen.length < count; step++) {
    const address = addressFromBigInt(family, first + ((start + step) % size));
    const isFree = !assigned.has(address) && transaction.get(takenKey(network, address)) === undefined;
    if (isFree && isAssignable(subnet, address)) chosen.push(address);
  }
  const end = chosen.at(-1);
  if (end !== undefined) transaction.put(key, end);
  return chosen;
}
