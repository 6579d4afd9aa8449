/**
 * weft implements Docker's Container Network Model for Linux as a library. Use a {@link Controller} to create
 * networks, endpoints and sandboxes, and a {@link Launcher} to run processes in sandboxes.
 */
export * from "./cnm/index.ts";
export {
  type ErrorCode,
  type ErrorKind,
  errorCatalogue,
  type IpAddress,
  isWeftError,
  WeftError,
} from "./core/index.ts";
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
} from "./drivers/index.ts";
export { driverKit, ImperativeDriver, NativeDriver } from "./drivers/index.ts";
export type { Feature } from "./facts/index.ts";
export type { AddressPoolConfig, IpamDriver, SubnetConfig } from "./ipam/index.ts";
export { isKernelError, KernelError, type KernelObject } from "./kernel/index.ts";
export type { PortBinding, PortProtocol, PortRange, PortSpec, PublishedPort } from "./ports/index.ts";
export type { Drift, Wanted } from "./reconciler/index.ts";
export * from "./runtime/index.ts";
export type { CheckedStore, StoreEntry, StoreReader, Transaction } from "./store/index.ts";
