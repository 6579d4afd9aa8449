import { createHash } from "node:crypto";
import { z } from "zod";
import {
  addressPart,
  type InterfaceAddress,
  type IpAddress,
  parseAddress,
  runAll,
  WeftError,
} from "../core/index.ts";
import type { StoreKey, StoreReader, Transaction } from "../store/index.ts";
import {
  AddressText,
  arrayOf,
  FamilyNumber,
  InterfaceAddressText,
  mapOf,
  PrefixText,
  readRecord,
  recordOf,
} from "../store/index.ts";
import type { BuiltinAllocator } from "./builtin/builtin-allocator.ts";
import type { IpamDriver, PoolId } from "./ipam-driver.ts";

/** The store's entry for one leased address. */
const LeaseRecord = recordOf({
  /** Id of the endpoint or network that holds the address. */
  owner: z.string(),
  kind: z.enum(["gateway", "aux", "endpoint"]),
});
export type LeaseRecord = z.infer<typeof LeaseRecord>;

/** Identifies a lease. The store key is made from it. */
export interface LeaseName {
  /** Name of the IPAM driver. */
  readonly driver: string;
  readonly poolId: PoolId;
  readonly address: IpAddress;
}

/** A leased address, its holder and its purpose. */
export interface Lease extends LeaseName, LeaseRecord {}

/** An address that a network itself holds. It is recorded in the ledger and released with the pool. */
const NetworkLease = recordOf({
  address: AddressText,
  kind: z.enum(["gateway", "aux"]),
});
export type NetworkLease = z.infer<typeof NetworkLease>;

/** A pool that a network holds. It can be stored as JSON. {@link releaseNetwork} needs no other data. */
export const AllocatedPool = recordOf({
  family: FamilyNumber,
  addressSpace: z.string(),
  poolId: z.string(),
  pool: PrefixText,
  /** Undefined when the network has no gateway, or the driver gives no addresses. */
  gateway: InterfaceAddressText.optional(),
  auxAddresses: mapOf(InterfaceAddressText),
  /** Further answers of the driver; see {@link PoolLease}. */
  data: mapOf(z.string()),
  /** Addresses to release with the pool. An auxiliary address outside the driver's range has no lease. */
  leases: arrayOf(NetworkLease),
});
export type AllocatedPool = z.infer<typeof AllocatedPool>;

/** Returns the ledger's entries for the addresses that the network itself holds. `owner` is the network's id. */
export function networkLeases(
  driver: string,
  owner: string,
  pools: readonly AllocatedPool[],
): readonly Lease[] {
  return pools.flatMap(({ poolId, leases }) => leases.map((lease) => ({ driver, poolId, owner, ...lease })));
}

/** Returns the ledger's entries for an endpoint's addresses. `owner` is the endpoint's id. */
export function endpointLeases(
  driver: string,
  owner: string,
  addresses: readonly { readonly poolId: PoolId; readonly address: InterfaceAddress }[],
): readonly Lease[] {
  return addresses
    .filter(({ poolId }) => poolId !== "") // addresses that the network driver chose have no lease
    .map(({ poolId, address }) => ({
      driver,
      poolId,
      address: addressPart(address),
      owner,
      kind: "endpoint",
    }));
}

/**
 * Releases a network's addresses, then its pools. Continues after errors and throws them together at the end. The
 * caller must release the endpoints' addresses first.
 */
export async function releaseNetwork(driver: IpamDriver, pools: readonly AllocatedPool[]): Promise<void> {
  const steps = pools.toReversed().flatMap(({ poolId, leases }) => [
    ...leases.toReversed().map(
      ({ address }) =>
        () =>
          driver.releaseAddress(poolId, address),
    ),
    () => driver.releasePool(poolId),
  ]);
  await runAll("release of the network's addresses", steps);
}

/**
 * The most characters of a store key's segment. A longer segment is replaced by its hash, because a key has at most 500
 * bytes, while the pool ids of plugins can have any length.
 */
const maxPartLength = 200;

/** Returns the common prefix of a pool's lease keys: `ipam/DRIVER/POOL/`, with both names percent-encoded. */
export function leasePrefix(driver: string, poolId: PoolId): string {
  return `ipam/${keyPart(driver)}/${keyPart(poolId)}/`;
}

/** Returns the store key of a lease. */
export function leaseKey({ driver, poolId, address }: LeaseName): StoreKey {
  return leasePrefix(driver, poolId) + address;
}

/**
 * Records a lease. Writes nothing when it is already recorded, as when an endpoint joins a sandbox again. Throws
 * ADDRESS_IN_USE when another owner holds the address; the store then discards the whole transaction.
 */
export function writeLease(transaction: Transaction, lease: Lease): void {
  const key = leaseKey(lease);
  const stored = transaction.get(key);
  const known = stored === undefined ? undefined : readRecord(LeaseRecord, key, stored);
  if (known !== undefined && known.owner !== lease.owner) {
    throw new WeftError("ADDRESS_IN_USE", "Address already in use", {
      details: { address: lease.address, poolId: lease.poolId },
    });
  }
  if (known?.kind === lease.kind) return;
  const record: LeaseRecord = { owner: lease.owner, kind: lease.kind };
  transaction.put(key, record);
}

/** Removes the record of a lease. Returns false when there is none. */
export function eraseLease(transaction: Transaction, lease: LeaseName): boolean {
  return transaction.delete(leaseKey(lease));
}

/** Yields the leases of a pool in the order of their keys. Throws STORE for an invalid entry. */
export function* leasesOf(reader: StoreReader, driver: string, poolId: PoolId): Iterable<Lease> {
  const prefix = leasePrefix(driver, poolId);
  for (const { key, value } of reader.range(prefix)) {
    yield { driver, poolId, address: readAddress(key, prefix), ...readRecord(LeaseRecord, key, value) };
  }
}

/**
 * Restores the state of a new builtin allocator from the store. Allocates the pools `poolIds`, which come from the
 * networks' records, and takes their leased addresses. Throws POOL_OVERLAP or ADDRESS_IN_USE when the store contradicts
 * itself, and STORE for an invalid entry.
 */
export function restoreLeases(
  allocator: BuiltinAllocator,
  reader: StoreReader,
  poolIds: Iterable<PoolId>,
): void {
  for (const poolId of poolIds) {
    allocator.restorePool(poolId);
    for (const { address } of leasesOf(reader, allocator.name, poolId)) {
      allocator.restoreAddress(poolId, address);
    }
  }
}

function readAddress(key: StoreKey, prefix: string): IpAddress {
  try {
    return parseAddress(key.slice(prefix.length));
  } catch (cause) {
    const words = `${key} is not a valid address lease: the store is damaged: restore a backup`;
    throw new WeftError("STORE", words, { cause });
  }
}

/** Encodes `text` as a segment of a key: %XX for bytes other than letters, digits and `._:-`; a hash if too long. */
function keyPart(text: string): string {
  const part = text.replace(/[^\w.:-]/gu, percentEncoded);
  return part.length <= maxPartLength ? part : `%sha256-${createHash("sha256").update(text).digest("hex")}`;
}

function percentEncoded(character: string): string {
  const bytes = Buffer.from(character).toString("hex").toUpperCase();
  return bytes.replace(/../g, "%$&");
}
