import type { Family, InterfaceAddress, IpAddress, Prefix } from "../../core/index.ts";

/** Opaque pool ID, assigned by the driver and stored in the network record. */
export type PoolId = string;

/** Driver options set by the user or the controller. */
export type IpamOptions = Readonly<Record<string, string>>;

/** What a driver requires of its caller (GetCapabilities in Docker's IPAM plugin protocol). */
export interface IpamCapabilities {
  /** Endpoint address requests must include the MAC address in {@link macAddressOption}. */
  readonly requiresMacAddress: boolean;
  /** The driver doesn't persist its state, so pool and address requests are replayed on startup. */
  readonly requiresRequestReplay: boolean;
}

/** A driver's address spaces for local-scope and global-scope networks. */
export interface AddressSpaces {
  readonly local: string;
  readonly global: string;
}

export interface PoolRequest {
  readonly addressSpace: string;
  /**
   * A subnet in CIDR notation; host bits are cleared. `0.0.0.0/24` or `::/72` requests any subnet of that
   * size. If omitted, the driver chooses both the subnet and its size.
   */
  readonly pool?: string;
  /** The range within `pool` to allocate addresses from. Requires `pool`. */
  readonly subPool?: string;
  readonly options: IpamOptions;
  /** Prefixes that a driver-chosen pool must not overlap. Those of the other address family are ignored. */
  readonly exclude: readonly Prefix[];
  /**
   * Prefixes to avoid if possible. If nothing else is free, the pool is taken from inside one of them, trying
   * the broadest prefix first.
   */
  readonly avoid?: readonly Prefix[];
  readonly family: Family;
}

/** A pool allocated by a driver. */
export interface PoolLease {
  readonly poolId: PoolId;
  readonly pool: Prefix;
  /** Additional driver metadata, such as its chosen gateway under {@link gatewayOption}. */
  readonly data: Readonly<Record<string, string>>;
}

export interface AddressRequest {
  /** A specific address to allocate. If omitted, the driver picks one. */
  readonly address?: IpAddress;
  readonly options: IpamOptions;
}

/** An address allocated by a driver. */
export interface AddressLease {
  /** The address, with the whole pool's prefix length. Undefined if the driver (e.g. null) assigns none. */
  readonly address: InterfaceAddress | undefined;
  readonly data: Readonly<Record<string, string>>;
}

/**
 * Allocates pools and addresses. Implemented by the built-in driver, the null driver and out-of-process
 * plugins. The methods mirror Docker's IPAM plugin protocol. Every implementation must pass
 * test/network/ipam/ipam-compliance.ts.
 * @experimental
 */
export interface IpamDriver {
  readonly name: string;
  /**
   * Connects to an out-of-process driver. Called before requesting a pool or address, and before reading
   * `capabilities` or `defaultAddressSpaces`. Throws DRIVER_NOT_FOUND or PLUGIN_UNREACHABLE.
   */
  activate?(): Promise<void>;
  readonly capabilities: IpamCapabilities;
  readonly defaultAddressSpaces: AddressSpaces;
  /** Throws INVALID_POOL, POOL_OVERLAP or POOLS_EXHAUSTED. */
  requestPool(request: PoolRequest, signal?: AbortSignal): Promise<PoolLease>;
  /** Throws INVALID_POOL when the pool is not allocated. */
  releasePool(poolId: PoolId, signal?: AbortSignal): Promise<void>;
  /** Throws INVALID_POOL, ADDRESS_OUT_OF_RANGE, ADDRESS_IN_USE or NO_AVAILABLE_ADDRESSES. */
  requestAddress(poolId: PoolId, request: AddressRequest, signal?: AbortSignal): Promise<AddressLease>;
  /** Does nothing if the address is already free. Throws INVALID_POOL or ADDRESS_OUT_OF_RANGE. */
  releaseAddress(poolId: PoolId, address: IpAddress, signal?: AbortSignal): Promise<void>;
}

/**
 * Synchronous version of {@link IpamDriver} for in-process drivers, so allocations can't interleave. Use
 * {@link asIpamDriver} to adapt it.
 */
export interface IpamAllocator {
  readonly name: string;
  readonly capabilities: IpamCapabilities;
  readonly defaultAddressSpaces: AddressSpaces;
  requestPool(request: PoolRequest): PoolLease;
  releasePool(poolId: PoolId): void;
  requestAddress(poolId: PoolId, request: AddressRequest): AddressLease;
  releaseAddress(poolId: PoolId, address: IpAddress): void;
}

/** Adapts an allocator to {@link IpamDriver}. The abort signal is only checked before each call. */
export function asIpamDriver(allocator: IpamAllocator): IpamDriver {
  return {
    name: allocator.name,
    capabilities: allocator.capabilities,
    defaultAddressSpaces: allocator.defaultAddressSpaces,
    async requestPool(request, signal) {
      signal?.throwIfAborted();
      return allocator.requestPool(request);
    },
    async releasePool(poolId, signal) {
      signal?.throwIfAborted();
      allocator.releasePool(poolId);
    },
    async requestAddress(poolId, request, signal) {
      signal?.throwIfAborted();
      return allocator.requestAddress(poolId, request);
    },
    async releaseAddress(poolId, address, signal) {
      signal?.throwIfAborted();
      allocator.releaseAddress(poolId, address);
    },
  };
}

/** Address option: the purpose of the address. The only known value is {@link gatewayOption}. */
export const requestAddressTypeOption = "RequestAddressType";
/**
 * The {@link requestAddressTypeOption} value that marks a gateway request. Also the pool data key under which
 * a driver returns its chosen gateway, in CIDR notation.
 */
export const gatewayOption = "com.docker.network.gateway";
/** Address option: the endpoint's MAC address. */
export const macAddressOption = "com.docker.network.endpoint.macaddress";
/** Address option: if `true`, allocate sequentially instead of reusing the lowest free address. */
export const serialOption = "com.docker.network.ipam.serial";
