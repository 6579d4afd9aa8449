// Only the leader calls plugins about the cluster's networks. The other managers order what they need by these records. The leader
// records each request before it sends it, so the next leader knows what a plugin may hold.

import { z } from "zod";
import {
  addressToBigInt,
  type ErrorCode,
  errorCatalogue,
  type Id,
  type IpAddress,
  isWeftError,
  messageOf,
} from "../../core/index.ts";
import { SubnetConfig } from "../../ipam/index.ts";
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
} from "../../store/index.ts";
import { type AnyTable, ClusterTable } from "../cluster-table.ts";
import { ClusterNetwork } from "../manager/records.ts";

/** Why the leader has given an order up. */
const Failure = recordOf({
  code: z.custom<ErrorCode>((code) => typeof code === "string" && Object.hasOwn(errorCatalogue, code)),
  message: z.string(),
});
export type Failure = z.infer<typeof Failure>;

/** Returns an error as a record. A driver of the library can throw anything. */
export function asFailure(error: unknown): Failure {
  return { code: isWeftError(error) ? error.code : "INVALID_DRIVER_RESPONSE", message: messageOf(error) };
}

/** A network that waits for plugins. Its name, its VNI and its subnets are taken already. */
const Draft = recordOf({
  network: ClusterNetwork,
  /** What the IPAM plugin has to give. Absent when the network has its subnets. */
  wanted: recordOf({
    ipv6: z.boolean(),
    subnets: arrayOf(SubnetConfig),
    gateways: arrayOf(FamilyNumber),
  }).optional(),
  /** Whether the network's driver has to allocate it then. */
  asksDriver: z.boolean(),
  failure: Failure.optional(),
});
export type Draft = z.infer<typeof Draft>;

/** The drafts by the ids of their networks. */
export const draftTable = new ClusterTable({ name: "network-drafts", schema: Draft, audience: "managers" });

/** Addresses that a manager lacks: the chosen ones, and `count` others. */
export const AddressLack = recordOf({
  network: IdText,
  subnet: PrefixText,
  chosen: arrayOf(AddressText),
  count: z.number(),
});
export type AddressLack = z.infer<typeof AddressLack>;

/** The orders for addresses, by random ids. The leader deletes an order when the plugin has given the addresses. */
export const orderTable = new ClusterTable({
  name: "address-orders",
  schema: recordOf({ ...AddressLack.unwrap().shape, plugin: z.string(), failure: Failure.optional() }),
  audience: "managers",
});

const lease = {
  plugin: z.string(),
  network: IdText,
  /** Set before the leader gives it back. Nobody may use it from then on. */
  isReturning: z.literal(true).optional(),
};

/** A request for a pool. Without an answer, the plugin may or may not have given one. */
const PoolRecord = recordOf({
  ...lease,
  request: recordOf({
    addressSpace: z.string(),
    family: FamilyNumber,
    pool: z.string().optional(),
    subPool: z.string().optional(),
    options: mapOf(z.string()),
  }),
  answer: recordOf({ poolId: z.string(), pool: PrefixText, data: mapOf(z.string()) }).optional(),
});
export type PoolRecord = z.infer<typeof PoolRecord>;

/** The pools that IPAM plugins were asked for, by `NETWORK/REQUEST`. */
export const poolLeaseTable = new ClusterTable({
  name: "pool-leases",
  schema: PoolRecord,
  audience: "managers",
});

/** A request for an address. Without an answer, the plugin may or may not have given one. */
const AddressRecord = recordOf({
  ...lease,
  poolId: z.string(),
  pool: PrefixText,
  request: recordOf({ address: AddressText.optional(), options: mapOf(z.string()) }),
  answer: AddressText.optional(),
  /** Set for a gateway or an auxiliary address, which the network keeps until its end. */
  isOfNetwork: z.literal(true).optional(),
});
export type AddressRecord = z.infer<typeof AddressRecord>;

/** The addresses that IPAM plugins were asked for, by `NETWORK/REQUEST`. */
export const addressLeaseTable = new ClusterTable({
  name: "address-leases",
  schema: AddressRecord,
  audience: "managers",
});

/** The networks that drivers were asked to allocate, by their ids. */
export const allocationTable = new ClusterTable({
  name: "network-allocations",
  schema: recordOf(lease),
  audience: "managers",
});

/** The tables of this file. */
export const pluginTables: readonly AnyTable[] = [
  draftTable,
  orderTable,
  poolLeaseTable,
  addressLeaseTable,
  allocationTable,
];

/** Returns the addresses that a network's IPAM plugin has given for endpoints, whether somebody has them or not. */
export function leasedIn(reader: StoreReader, network: Id): readonly IpAddress[] {
  return addressLeaseTable
    .list(reader, `${network}/`)
    .flatMap(({ answer, isOfNetwork, isReturning }) => (isOfNetwork || isReturning ? [] : (answer ?? [])))
    .sort((a, b) => Number(addressToBigInt(a) - addressToBigInt(b)));
}

/** Returns the leases of one plugin, with their keys. */
export function leasesOf<Lease extends { readonly plugin: string }>(
  reader: StoreReader,
  table: Table<Lease>,
  plugin: string,
): readonly (readonly [string, Lease])[] {
  return [...table.entries(reader)].filter(([, lease]) => lease.plugin === plugin);
}
