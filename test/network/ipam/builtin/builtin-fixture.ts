import assert from "node:assert/strict";
import {
  BuiltinAllocator,
  type IpamOptions,
  type PoolId,
  type PoolRequest,
} from "../../../../src/network/ipam/index.ts";
import { errorWith } from "../error-with.ts";

export function builtin(): BuiltinAllocator {
  return new BuiltinAllocator({ hostId: "host-1" });
}

/** Builds a pool request, inferring the IP family from `init.pool` (IPv4 if it is omitted). */
export function request(init: Partial<PoolRequest> = {}): PoolRequest {
  const family = init.pool?.includes(":") ? 6 : 4;
  return { addressSpace: "LocalDefault", options: {}, exclude: [], family, ...init };
}

/** Allocates the next free address. */
export function take(allocator: BuiltinAllocator, poolId: PoolId, options: IpamOptions = {}): string {
  return allocator.requestAddress(poolId, { options }).address;
}

/** Exhausts the pool and returns the addresses in allocation order. */
export function takeAll(allocator: BuiltinAllocator, poolId: PoolId): readonly string[] {
  const { available } = allocator.poolStatus(poolId);
  const addresses = Array.from({ length: Number(available) }, () => take(allocator, poolId));
  assert.throws(
    () => take(allocator, poolId),
    errorWith("NO_AVAILABLE_ADDRESSES", "no available addresses on this pool"),
  );
  return addresses;
}
