import { createHash } from "node:crypto";
import { z } from "zod";
import {
  addressPart,
  type InterfaceAddress,
  type IpAddress,
  parseAddress,
  runAll,
  WeftError,
} from "../../core/index.ts";
import type { RecordKind, StoreKey, StoreReader, Transaction } from "../../core/store/index.ts";
import {
  AddressText,
  arrayOf,
  FamilyNumber,
  InterfaceAddressText,
  mapOf,
  PrefixText,
  readRecord,
  recordOf,
} from "../../core/store/index.ts";
import type { BuiltinAllocator } from "./builtin/builtin-allocator.ts";
import type { IpamDriver, PoolId } from "./ipam-driver.ts";

const LeaseRecord = recordOf({
  /** ID of the endpoint or network that owns the address. */
  owner: z.string(),
  kind: z.enum(["gateway", "aux", "endpoint"]),
});
export type LeaseRecord = z.infer<typeof LeaseRecord>;

export const leaseRecords: RecordKind = { keyPrefix: "ipam/", schema: LeaseRecord };

/** The fields that identify a lease and make up its store key. */
export interface LeaseName {
  /** Name of the IPAM driver. */
  readonly driver: string;
  readonly poolId: PoolId;
  readonly address: IpAddress;
}

export interface Lease extends LeaseName, LeaseRecord {}

/** A gateway or auxiliary address leased by the network itself. It is released with the pool. */
const NetworkLease = recordOf({
  address: AddressText,
  kind: z.enum(["gateway", "aux"]),
});
export type NetworkLease = z.infer<typeof NetworkLease>;

/** A pool allocated to a network. JSON-serializable, with everything {@link releaseNetwork} needs. */
export const AllocatedPool = recordOf({
  family: FamilyNumber,
  addressSpace: z.string(),
  poolId: z.string(),
  pool: PrefixText,
  /** The part of the pool that addresses are allocated from (`--ip-range`), if specified. */
  subPool: PrefixText.optional(),
  /** Undefined if the network has no gateway or the driver doesn't assign addresses. */
  gateway: InterfaceAddressText.optional(),
  auxAddresses: mapOf(InterfaceAddressText),
  /** Additional driver metadata; see `PoolLease`. */
  data: mapOf(z.string()),
  /** Addresses to release with the pool. An auxiliary address outside the driver's range has no lease. */
  leases: arrayOf(NetworkLease),
});
export type AllocatedPool = z.infer<typeof AllocatedPool>;

/** Returns ledger entries for a network's gateway and auxiliary addresses. `owner` is the network ID. */
export function networkLeases(
  driver: string,
  owner: string,
  pools: readonly AllocatedPool[],
): readonly Lease[] {
  return pools.flatMap(({ poolId, leases }) => leases.map((lease) => ({ driver, poolId, owner, ...lease })));
}

/** Returns ledger entries for an endpoint's addresses. `owner` is the endpoint ID. */
export function endpointLeases(
  driver: string,
  owner: string,
  addresses: readonly { readonly poolId: PoolId; readonly address: InterfaceAddress }[],
): readonly Lease[] {
  return addresses
    .filter(({ poolId }) => poolId !== "") // skip addresses assigned by the network driver
    .map(({ poolId, address }) => ({
      driver,
      poolId,
      address: addressPart(address),
      owner,
      kind: "endpoint",
    }));
}

/**
 * Releases a network's addresses, then its pools. Continues after errors and throws them together at the end.
 * The caller must release the endpoints' addresses first.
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
  await runAll("releasing network addresses", steps);
}

/**
 * Maximum length of a store key segment. Longer segments are hashed, because keys have a length limit
 * and plugin pool IDs can be arbitrarily long.
 */
const maxPartLength = 200;

/** Returns the key prefix for a pool's leases: `ipam/DRIVER/POOL/`, with both parts percent-encoded. */
export function leasePrefix(driver: string, poolId: PoolId): string {
  return `${leaseRecords.keyPrefix}${keyPart(driver)}/${keyPart(poolId)}/`;
}

export function leaseKey({ driver, poolId, address }: LeaseName): StoreKey {
  return leasePrefix(driver, poolId) + address;
}

/**
 * Records a lease. Does nothing if it already exists, such as when an endpoint rejoins a sandbox. Throws
 * ADDRESS_IN_USE if the address has a different owner, which aborts the transaction.
 */
export function writeLease(transaction: Transaction, lease: Lease): void {
  const key = leaseKey(lease);
  const stored = transaction.get(key);
  const existing = stored === undefined ? undefined : readRecord(LeaseRecord, key, stored);
  if (existing !== undefined && existing.owner !== lease.owner) {
    throw new WeftError("ADDRESS_IN_USE", "Address already in use", {
      details: { address: lease.address, poolId: lease.poolId },
    });
  }
  if (existing?.kind === lease.kind) return;
  const record: LeaseRecord = { owner: lease.owner, kind: lease.kind };
  transaction.put(key, record);
}

/** Deletes a lease record. Returns false if it doesn't exist. */
export function deleteLease(transaction: Transaction, lease: LeaseName): boolean {
  return transaction.delete(leaseKey(lease));
}

/** Yields a pool's leases in key order. Throws STORE for an invalid entry. */
export function* leasesOf(reader: StoreReader, driver: string, poolId: PoolId): Iterable<Lease> {
  const prefix = leasePrefix(driver, poolId);
  for (const { key, value } of reader.range(prefix)) {
    yield { driver, poolId, address: readAddress(key, prefix), ...readRecord(LeaseRecord, key, value) };
  }
}

/**
 * Rebuilds a fresh allocator's state by restoring `poolIds` (taken from the network records) and their stored
 * leases. Throws POOL_OVERLAP or ADDRESS_IN_USE if the store is inconsistent, or STORE for an invalid entry.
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
    const message = `the store is corrupt: ${key} is not a valid address lease. Restore from a backup`;
    throw new WeftError("STORE", message, { cause });
  }
}

/** Percent-encodes a key segment (except letters, digits and `._:-`), or hashes it if it is too long. */
function keyPart(text: string): string {
  const part = text.replace(/[^\w.:-]/gu, percentEncoded);
  return part.length <= maxPartLength ? part : `%sha256-${createHash("sha256").update(text).digest("hex")}`;
}

function percentEncoded(character: string): string {
  const bytes = Buffer.from(character).toString("hex").toUpperCase();
  return bytes.replace(/../g, "%$&");
}
