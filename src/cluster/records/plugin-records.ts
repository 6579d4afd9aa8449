// Only the leader calls plugins for cluster networks; other managers queue requests in these tables. Each
// call is recorded before it is sent, so the next leader knows what a plugin may hold.

import { z } from "zod";
import {
  addressToBigInt,
  type ErrorCode,
  errorCatalog,
  type Id,
  type IpAddress,
  isWeftError,
  messageOf,
} from "../../core/index.ts";
import {
  AddressText,
  arrayOf,
  FamilyNumber,
  IdText,
  mapOf,
  PrefixText,
  recordOf,
  type StoreReader,
  type Table,
} from "../../core/store/index.ts";
import { SubnetConfig } from "../../network/ipam/index.ts";
import { type AnyTable, ClusterTable } from "./cluster-table.ts";
import { ClusterNetwork } from "./records.ts";

const PluginFailure = recordOf({
  code: z.string().refine((code): code is ErrorCode => Object.hasOwn(errorCatalog, code)),
  message: z.string(),
});
export type PluginFailure = z.infer<typeof PluginFailure>;

/** Converts an error for storage. In-process drivers can throw any value. */
export function asFailure(error: unknown): PluginFailure {
  return { code: isWeftError(error) ? error.code : "INVALID_DRIVER_RESPONSE", message: messageOf(error) };
}

/** A network awaiting plugin allocation. Its name, VNI and subnets are already reserved. */
const NetworkDraft = recordOf({
  network: ClusterNetwork,
  /** What to request from the IPAM plugin. Unset once the network has its subnets. */
  wanted: recordOf({
    ipv6: z.boolean(),
    subnets: arrayOf(SubnetConfig),
    gateways: arrayOf(FamilyNumber),
  }).optional(),
  /** Whether the network driver must also allocate the network. */
  asksDriver: z.boolean(),
  failure: PluginFailure.optional(),
});
export type NetworkDraft = z.infer<typeof NetworkDraft>;

/** Network drafts, keyed by network ID. */
export const draftTable = new ClusterTable({
  name: "network-drafts",
  schema: NetworkDraft,
  audience: "managers",
});

/** Addresses to lease from an IPAM plugin: those listed in `chosen`, plus `count` more. */
const AddressOrder = recordOf({
  network: IdText,
  subnet: PrefixText,
  chosen: arrayOf(AddressText),
  count: z.number(),
});
export type AddressOrder = z.infer<typeof AddressOrder>;

/** Pending address requests, keyed by random ID. The leader deletes each once it is fulfilled. */
export const orderTable = new ClusterTable({
  name: "address-orders",
  schema: recordOf({
    ...AddressOrder.unwrap().shape,
    plugin: z.string(),
    failure: PluginFailure.optional(),
  }),
  audience: "managers",
});

const lease = {
  plugin: z.string(),
  network: IdText,
  /** Set before the leader releases the lease, after which it must not be used. */
  isReleasing: z.literal(true).optional(),
};

/** A pool request. Until a response is recorded, the plugin may or may not hold a pool. */
const PoolRecord = recordOf({
  ...lease,
  request: recordOf({
    addressSpace: z.string(),
    family: FamilyNumber,
    pool: z.string().optional(),
    subPool: z.string().optional(),
    options: mapOf(z.string()),
  }),
  response: recordOf({ poolId: z.string(), pool: PrefixText, data: mapOf(z.string()) }).optional(),
});
export type PoolRecord = z.infer<typeof PoolRecord>;

/** Pools requested from IPAM plugins, keyed by `NETWORK/REQUEST`. */
export const poolLeaseTable = new ClusterTable({
  name: "pool-leases",
  schema: PoolRecord,
  audience: "managers",
});

/** An address request. Until a response is recorded, the plugin may or may not hold an address. */
const AddressRecord = recordOf({
  ...lease,
  poolId: z.string(),
  pool: PrefixText,
  request: recordOf({ address: AddressText.optional(), options: mapOf(z.string()) }),
  response: AddressText.optional(),
  /** Set for gateway and auxiliary addresses, which are kept for the network's lifetime. */
  isReserved: z.literal(true).optional(),
});
export type AddressRecord = z.infer<typeof AddressRecord>;

/** Addresses requested from IPAM plugins, keyed by `NETWORK/REQUEST`. */
export const addressLeaseTable = new ClusterTable({
  name: "address-leases",
  schema: AddressRecord,
  audience: "managers",
});

/** Networks that drivers were asked to allocate, keyed by network ID. */
export const allocationTable = new ClusterTable({
  name: "network-allocations",
  schema: recordOf(lease),
  audience: "managers",
});

export const pluginTables: readonly AnyTable[] = [
  draftTable,
  orderTable,
  poolLeaseTable,
  addressLeaseTable,
  allocationTable,
];

/** Returns the endpoint addresses leased from a network's IPAM plugin, assigned or not. */
export function leasedIn(reader: StoreReader, network: Id): readonly IpAddress[] {
  return addressLeaseTable
    .list(reader, `${network}/`)
    .flatMap(({ response, isReserved, isReleasing }) => (isReserved || isReleasing ? [] : (response ?? [])))
    .sort((a, b) => Number(addressToBigInt(a) - addressToBigInt(b)));
}

export function leasesOf<Lease extends { readonly plugin: string }>(
  reader: StoreReader,
  table: Table<Lease>,
  plugin: string,
): readonly (readonly [string, Lease])[] {
  return [...table.entries(reader)].filter(([, lease]) => lease.plugin === plugin);
}
