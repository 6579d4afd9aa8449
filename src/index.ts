/**
 * weft implements Docker's Container Network Model for Linux as a library. Use a {@link Controller} to create
 * networks, endpoints and sandboxes, and a {@link Launcher} to run processes in sandboxes.
 */

export * from "./containers/runtime/index.ts";
export {
  type ErrorCode,
  type ErrorKind,
  errorCatalog,
  type IpAddress,
  isWeftError,
  WeftError,
} from "./core/index.ts";
export type { CheckedStore, StoreEntry, StoreReader, Transaction } from "./core/store/index.ts";
export type { Feature } from "./linux/facts/index.ts";
export { isKernelError, KernelError, type KernelObject } from "./linux/kernel/index.ts";
export type { Drift, Wanted } from "./linux/reconciler/index.ts";
export * from "./network/cnm/index.ts";
export type {
  AddressingNeeds,
  ClusterHost,
  Driver,
  DriverCapabilities,
  DriverCluster,
  DriverEndpoint,
  DriverJoin,
  DriverKit,
  DriverNetwork,
  DriverOptions,
  DriverPool,
  DriverPorts,
  DriverState,
  DriverTables,
  DriverUnderlay,
  EndpointPorts,
  EndpointResult,
  JoinResult,
  OpenPort,
  ParentState,
  ParentUse,
  ParentUser,
  Publishing,
  RemoteEndpoint,
  TableEntry,
} from "./network/drivers/index.ts";
export { driverKit, ImperativeDriver, NativeDriver } from "./network/drivers/index.ts";
export type { AddressPoolConfig, IpamDriver, SubnetConfig } from "./network/ipam/index.ts";
export type { PortBinding, PortProtocol, PortRange, PortSpec, PublishedPort } from "./network/ports/index.ts";
