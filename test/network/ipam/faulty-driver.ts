import { type Prefix, WeftError } from "../../../src/core/index.ts";
import {
  asIpamDriver,
  type BuiltinAllocator,
  type IpamDriver,
  type PoolLease,
} from "../../../src/network/ipam/index.ts";

export interface Faults {
  /** The 1-based index of the driver call to fail. Has no effect if that call is a release. */
  readonly failAt?: number;
  /** Fails the nth release (1-based). */
  readonly failReleaseAt?: number;
  /** Ignores a request's excluded prefixes, as a plugin would: the protocol has no such field. */
  readonly ignoreExclude?: boolean;
  /** Driver data to return with each pool. */
  readonly data?: Readonly<Record<string, string>>;
}

/** Wraps `allocator` in a fault-injecting driver and records each call in `calls`. */
export function faultyDriver(
  allocator: BuiltinAllocator,
  faults: Faults,
): { driver: IpamDriver; calls: string[] } {
  const inner = asIpamDriver(allocator);
  const calls: string[] = [];
  let releases = 0;
  const called = (call: string) => {
    calls.push(call);
    if (calls.length === faults.failAt) throw new WeftError("STORE", `fault at ${call}`);
  };
  const released = (call: string) => {
    calls.push(call);
    releases++;
    if (releases === faults.failReleaseAt) throw new WeftError("STORE", `fault at ${call}`);
  };
  const driver: IpamDriver = {
    ...inner,
    async requestPool(request): Promise<PoolLease> {
      called(`requestPool ${request.pool ?? ""}`);
      const exclude: readonly Prefix[] = faults.ignoreExclude === true ? [] : request.exclude;
      return { ...(await inner.requestPool({ ...request, exclude })), data: faults.data ?? {} };
    },
    async releasePool(poolId) {
      released(`releasePool ${poolId}`);
      await inner.releasePool(poolId);
    },
    async requestAddress(poolId, request) {
      called(`requestAddress ${request.address ?? ""}`);
      return inner.requestAddress(poolId, request);
    },
    async releaseAddress(poolId, address) {
      released(`releaseAddress ${address}`);
      await inner.releaseAddress(poolId, address);
    },
  };
  return { driver, calls };
}
