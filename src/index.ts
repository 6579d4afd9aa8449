/**
 * weft implements Docker's Container Network Model for Linux as a library. Use a {@link Controller} to create
 * networks, endpoints and sandboxes, and a {@link Launcher} to run processes in sandboxes.
 *
 * Anything tagged as experimental may change in any release. This includes stored records, the launcher and
 * the driver interface.
 *
 * @module weft
 */

export {
  type Container,
  type ContainerInit,
  type FoundContainer,
  Launcher,
  type LauncherOptions,
  type LogOptions,
  type MountInit,
  readLog,
  type StopOptions,
} from "./containers/runtime/index.ts";
export {
  type ErrorCode,
  type ErrorKind,
  errorCatalog,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  isWeftError,
  type MacAddress,
  type Prefix,
  WeftError,
} from "./core/index.ts";
export type { CheckedStore, StoreEntry, StoreReader, Transaction } from "./core/store/index.ts";
export type { Feature } from "./linux/facts/index.ts";
export { isKernelError, KernelError, type KernelObject } from "./linux/kernel/index.ts";
export type { Drift, Wanted } from "./linux/reconciler/index.ts";
export type {
  AppRecords,
  ControllerEvent,
  ControllerOptions,
  Endpoint,
  EndpointInfo,
  EndpointOptions,
  HostDrift,
  JoinOptions,
  Network,
  NetworkOptions,
  NetworkRecord,
  NetworkStatus,
  NewSandbox,
  PredefinedNetworks,
  Sandbox,
  SandboxOptions,
  SandboxRecord,
} from "./network/cnm/index.ts";
export { Controller, checkRecords, restoreRecords } from "./network/cnm/index.ts";
export type {
  AddressingNeeds,
  ClusterHost,
  Driver,
  DriverCapabilities,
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
  TableEntry,
} from "./network/drivers/index.ts";
export { driverKit, ImperativeDriver, NativeDriver } from "./network/drivers/index.ts";
export type { AddressPoolConfig, IpamDriver, SubnetConfig } from "./network/ipam/index.ts";
export type { PortBinding, PortProtocol, PortRange, PortSpec, PublishedPort } from "./network/ports/index.ts";
