// IP address management (IPAM): allocates subnets and addresses.
// Start with ipam-driver.ts.
// May import: network/plugin-client, core, core/store.

export {
  type AddressPool,
  type AddressPoolConfig,
  globalAddressSpace,
  globalIpv4Pools,
  parseAddressPools,
  uniqueLocalPool,
} from "./builtin/address-spaces.ts";
export { BuiltinAllocator, type PoolStatus } from "./builtin/builtin-allocator.ts";
export * from "./ipam-driver.ts";
export * from "./ledger.ts";
export * from "./network-allocation.ts";
export {
  defaultGatewayName,
  isSizeOnly,
  type PoolConfig,
  parseNetworkConfig,
  SubnetConfig,
} from "./network-config.ts";
export { NullAllocator } from "./null-allocator.ts";
export { RemoteIpamDriver } from "./remote/remote-ipam-driver.ts";
export { requestAddress } from "./request-address.ts";
