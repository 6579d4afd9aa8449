import type { Family, InterfaceAddress, IpAddress, Prefix } from "../core/index.ts";

/** A driver's id for a pool. Only the driver interprets it. It is stored in the network's record. */
export type PoolId = string;

/** Options from the user or the controller. */
export type IpamOptions = Readonly<Record<string, string>>;

/** A driver's demands on its caller (GetCapabilities in Docker's IPAM plugin protocol). */
export interface IpamCapabilities {
  /** Requests for an endpoint's address must carry its MAC address as {@link macAddressOption}. */
  readonly requiresMacAddress: boolean;
  /** The driver loses its state at a restart. Its pools and leases are requested again at each start. */
  readonly requiresRequestReplay: boolean;
}

/** A driver's address spaces for networks of local and of global scope. */
export interface AddressSpaces {
  readonly local: string;
  readonly global: string;
}

/** A request for a pool. */
export interface PoolRequest {
  readonly addressSpace: string;
  /**
   * A subnet in CIDR notation; host bits are cleared. `0.0.0.0/24` or `::/72` asks for any subnet of that size. Without
   * a value the driver chooses subnet and size.
   */
  readonly pool?: string;
  /** The part of `pool` that addresses are chosen from. Requires `pool`. */
  readonly subPool?: string;
  readonly options: IpamOptions;
  /** When the driver chooses the pool, it must not overlap these prefixes. Prefixes of the other family are ignored. */
  readonly exclude: readonly Prefix[];
  /** Like `exclude`. But if nothing else is free, the pool may be a part of one of these prefixes, the broadest first. */
  readonly avoid?: readonly Prefix[];
  readonly family: Family;
}

/** A pool that a driver gave. */
export interface PoolLease {
  readonly poolId: PoolId;
  readonly pool: Prefix;
  /** Further answers of the driver, such as its choice of gateway under {@link gatewayOption}. */
  readonly data: Readonly<Record<string, string>>;
}

/** A request for an address from a pool. */
export interface AddressRequest {
  /** The wanted address; any address when not given. */
  readonly address?: IpAddress;
  readonly options: IpamOptions;
}

/** An address that a driver gave. */
export interface AddressLease {
  /** The address with the prefix length of the whole pool. Undefined when the driver gives no addresses (null). */
  readonly address: InterfaceAddress | undefined;
  readonly data: Readonly<Record<string, string>>;
}

/**
 * A source of pools and addresses: the builtin driver, the null driver, or a plugin in another process. The methods are
 * those of Docker's IPAM plugin protocol. Every implementation must pass test/ipam/ipam-compliance.ts.
 */
export interface IpamDriver {
  readonly name: string;
  /**
   * Finds the driver's process, if it has one of its own. weft calls this before it requests a pool or address, and only then
   * reads the two members below. Throws DRIVER_NOT_FOUND and PLUGIN_UNREACHABLE.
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
  /** Does nothing when the address is free. Throws INVALID_POOL or ADDRESS_OUT_OF_RANGE. */
  releaseAddress(poolId: PoolId, address: IpAddress, signal?: AbortSignal): Promise<void>;
}

/**
 * The synchronous form of {@link IpamDriver}, for drivers in this process. No other request can run in the middle of an
 * allocation. {@link asIpamDriver} converts it to an {@link IpamDriver}.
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

/** Wraps an allocator of this process as an {@link IpamDriver}. The abort signal is checked only before each call. */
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
 * In an address request, the value of {@link requestAddressTypeOption} for the network's gateway. In a pool's data, the
 * key of the gateway that the driver chose, in CIDR notation.
 */
export const gatewayOption = "com.docker.network.gateway";
/** Address option: the endpoint's MAC address. */
export const macAddressOption = "com.docker.network.endpoint.macaddress";
/** Address option: `true` asks for the next free address after the last one given, instead of the lowest free one. */
export const serialOption = "com.docker.network.ipam.serial";
