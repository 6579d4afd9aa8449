// Published ports: spec parsing, host port reservation, and a userland proxy for cases that NAT cannot
// handle.
// Start with restarting-proxies.ts.
// May import: linux/kernel, core, core/store.

export { type EphemeralSettings, ephemeralSettings } from "./ephemeral-ports.ts";
export { HostPorts, type PortRequest, type TakenPort } from "./host-ports.ts";
export { LinuxPortSockets } from "./linux-port-sockets.ts";
export { MemoryPortSockets } from "./memory-port-sockets.ts";
export { ObservedPortSockets } from "./observed-port-sockets.ts";
export {
  bindError,
  formatHostPort,
  formatSocketAddress,
  type HostPort,
  isUnspecified,
  type PublishedPort,
} from "./port-binding.ts";
export type { PortProtocol } from "./port-protocol.ts";
export type { PortProxies, PortProxy, ProxyStats } from "./port-proxies.ts";
export type { PortRange } from "./port-records.ts";
export { PortBinding, PortSpec } from "./port-records.ts";
export type { PortSockets } from "./port-sockets.ts";
export {
  type ExposedPort,
  formatPortSpec,
  mergeExposed,
  parseExposed,
  parseExposedRange,
  parseHostAddress,
  parsePortSpecs,
} from "./port-spec.ts";
export { hostPortsConflict } from "./port-table.ts";
export { RestartingProxies } from "./restarting-proxies.ts";
