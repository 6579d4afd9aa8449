// One request does three things, in order: it reports the addresses that the node already has, claims the
// ones that a user chose, and allocates more. VIPs are assigned the same way.

import { deepEqual, type Id, type IpAddress, type Prefix, WeftError } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { maxAddresses } from "../protocol.ts";
import {
  addressInUse,
  addressLimitError,
  addressReservedError,
  addressStillInUse,
  assertAssignable,
  isAssignable,
  missingAddresses,
  type NameOf,
  type Shortage,
} from "../records/address-errors.ts";
import {
  type AssignedAddresses,
  assignedTo,
  chooseFree,
  fixedTable,
  putAssigned,
  revokeAddress,
  takenTable,
  unleased,
} from "../records/addresses.ts";
import type { ClusterNetwork, ClusterSubnet } from "../records/records.ts";

/** The addresses a node holds in one subnet, and those it is requesting. */
interface AddressRequest {
  readonly subnet: Prefix;
  /** Addresses the node currently holds, whether in use or spare. */
  readonly kept: readonly IpAddress[];
  /** Specific additional addresses requested by a user. */
  readonly chosen: readonly IpAddress[];
  /** Number of additional addresses to allocate. The node gets fewer if the subnet runs out. */
  readonly count: number;
  /** The last {@link AssignedAddresses} revision the node has seen, or 0 if none. */
  readonly revision: number;
  /** Resolves an address owner's ID to a name for error messages. By default the ID is shown. */
  readonly nameOf?: NameOf;
  /** Addresses to skip in dynamic allocation, because the caller will request them explicitly. */
  readonly avoided?: readonly IpAddress[];
  /** Whether the node may use `owner`'s fixed addresses; see pinAddresses(). Default: false. */
  readonly mayUse?: (owner: Id) => boolean;
}

/** The assignment that a request is building. */
interface Draft {
  readonly transaction: Transaction;
  readonly network: ClusterNetwork;
  readonly subnet: ClusterSubnet;
  readonly previous: AssignedAddresses;
  /** Addresses that this request has confirmed or added so far. */
  readonly granted: Set<IpAddress>;
  /** Addresses that stay assigned only because the node might not know about them yet. */
  readonly unconfirmed: Set<IpAddress>;
}

/**
 * Returns a node's full assignment in a subnet after applying its request, or the shortage that prevents it.
 * Throws ADDRESS_OUT_OF_RANGE, ADDRESS_IN_USE for another owner's static address, or QUOTA_EXCEEDED. Nothing
 * is written on failure.
 *
 * Addresses that the request doesn't list are freed only if the node has seen the latest revision. If it has
 * not, either a response was lost or the request was delayed and the node has received new addresses since.
 * After a restore from backup, the node's revision may be ahead of the store's.
 */
export function assignAddresses(
  transaction: Transaction,
  network: ClusterNetwork,
  node: Id,
  request: AddressRequest,
): AssignedAddresses | Shortage {
  const subnet = network.subnets.find((one) => one.subnet === request.subnet);
  if (subnet === undefined)
    throw new WeftError("INVALID_POOL", `network ${network.name} has no subnet ${request.subnet}`);
  const previous = assignedTo(transaction, network.id, node, request.subnet);
  const unconfirmed = new Set(request.revision < previous.revision ? previous.addresses : []);
  const draft: Draft = { transaction, network, subnet, previous, granted: new Set(), unconfirmed };
  acceptReport(draft, request);
  const shortage = claimChosen(draft, request) ?? allocateMore(draft, request);
  return shortage ?? commit(draft, request);
}

/** Grants the reported addresses, except those that belong to others or that the plugin has not leased. */
function acceptReport(draft: Draft, { kept, mayUse }: AddressRequest): void {
  const { transaction, network, subnet, previous } = draft;
  const notLeased = new Set(unleased(transaction, network, kept));
  for (const address of kept) {
    const { owner, holder } = usersOf(draft, address);
    const isAvailable = owner === undefined ? holder === undefined : mayUse?.(owner);
    const isValid = isAssignable(subnet, address) && !notLeased.has(address);
    if (holder === previous.holder || (isAvailable && isValid)) grant(draft, address);
  }
}

/** Grants the addresses that a user chose. All of them must be available. */
function claimChosen(draft: Draft, { chosen, mayUse, nameOf }: AddressRequest): Shortage | undefined {
  const { transaction, network, subnet, previous } = draft;
  for (const address of chosen) {
    assertAssignable(network, subnet, address);
    const { owner, holder } = usersOf(draft, address);
    if (owner === network.id) return addressStillInUse(network, address);
    if (owner !== undefined && !mayUse?.(owner)) throw addressReservedError(address, owner, nameOf);
    if (owner === undefined && holder !== undefined && holder !== previous.holder)
      return addressInUse(transaction, network, address, holder, nameOf);
    if (!grant(draft, address)) throw addressLimitError(network, subnet.subnet, maxAddresses);
  }
  const missing = unleased(transaction, network, chosen).filter((one) => !previous.addresses.includes(one));
  return missing.length > 0 ? missingAddresses(network, subnet.subnet, missing, 0) : undefined;
}

/** Grants between one and `count` more addresses. The node's own come first, so that a retry leaks none. */
function allocateMore(draft: Draft, { count, avoided = [] }: AddressRequest): Shortage | undefined {
  if (count === 0) return undefined;
  const { transaction, network, subnet, previous, granted } = draft;
  const before = granted.size;
  const wanted = before + count;
  for (const address of previous.addresses)
    if (granted.size < wanted && usersOf(draft, address).owner === undefined) grant(draft, address);
  const more = Math.min(wanted - granted.size, capacityOf(draft));
  for (const address of chooseFree(transaction, network, subnet, more, new Set([...granted, ...avoided])))
    grant(draft, address);
  if (granted.size > before) return undefined;
  if (more <= 0) throw addressLimitError(network, subnet.subnet, maxAddresses);
  return missingAddresses(network, subnet.subnet, [], more);
}

/** Stores the assignment, unless the node and the store already agree on it. */
function commit(draft: Draft, { subnet, kept, revision }: AddressRequest): AssignedAddresses {
  const { transaction, network, previous, granted, unconfirmed } = draft;
  const addresses = [...granted, ...unconfirmed];
  if (
    revision === previous.revision &&
    deepEqual(addresses, kept) &&
    deepEqual(addresses, previous.addresses)
  )
    return previous;
  // A fixed address follows its task, so another node may still hold it.
  for (const address of granted) {
    const { holder = previous.holder } = usersOf(draft, address);
    if (holder !== previous.holder) revokeAddress(transaction, network.id, holder, subnet, address);
  }
  return putAssigned(transaction, subnet, previous, addresses);
}

/** Adds an address to the assignment. Returns false if that would exceed the size limit. */
function grant(draft: Draft, address: IpAddress): boolean {
  draft.unconfirmed.delete(address);
  if (capacityOf(draft) > 0) draft.granted.add(address);
  return draft.granted.has(address);
}

function capacityOf({ granted, unconfirmed }: Draft): number {
  return maxAddresses - granted.size - unconfirmed.size;
}

/** Returns who holds an address and, if it is fixed, who owns it. */
function usersOf({ transaction, network }: Draft, address: IpAddress) {
  const key = `${network.id}/${address}`;
  return { owner: fixedTable.get(transaction, key), holder: takenTable.get(transaction, key) };
}
