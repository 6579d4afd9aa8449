import { createHash } from "node:crypto";
import {
  addressFromBytes,
  bitsOf,
  comparePrefixes,
  containsPrefix,
  type Family,
  familyOf,
  interfaceAddress,
  isWeftError,
  lengthOf,
  networkOf,
  type Prefix,
  parseInterfaceAddress,
  parsePrefix,
  WeftError,
} from "../../../core/index.ts";

/** Address space for single-host networks. */
export const localAddressSpace = "LocalDefault";
/** Address space for cluster-wide networks. */
export const globalAddressSpace = "GlobalDefault";

/** A block that is divided into subnets; one entry of Docker's `default-address-pools`. */
export interface AddressPool {
  readonly base: Prefix;
  /** The prefix length of each subnet. */
  readonly size: number;
}

/** The blocks that subnets are allocated from, per address family. Sorted and non-overlapping. */
export type PredefinedPools = Readonly<Record<Family, readonly AddressPool[]>>;

/** An unvalidated `default-address-pools` entry. @experimental */
export interface AddressPoolConfig {
  readonly base: string;
  readonly size: number;
}

/** Default IPv4 pools for single-host networks, matching Docker: 15 /16 subnets and 16 /20 subnets. */
export const localIpv4Pools: readonly AddressPool[] = [
  pool("172.17.0.0/16", 16),
  pool("172.18.0.0/16", 16),
  pool("172.19.0.0/16", 16),
  pool("172.20.0.0/14", 16),
  pool("172.24.0.0/14", 16),
  pool("172.28.0.0/14", 16),
  pool("192.168.0.0/16", 20),
];

/**
 * Default IPv4 pool for cluster-wide networks: 2,048 /24 subnets. An overlay hides its range from the nodes,
 * which can't see what is behind their default gateway. So unlike Swarm's 10.0.0.0/8, this pool lies in a gap
 * between the defaults of clouds, VPNs and container platforms, which address-spaces.test.ts lists.
 */
export const globalIpv4Pools: readonly AddressPool[] = [pool("10.56.0.0/13", 24)];

/**
 * Returns this host's unique local /48 (RFC 4193), divided into /64 subnets. The prefix is fd followed by the
 * low 40 bits of the first 8 bytes of sha256(`hostId`), so collisions between hosts are unlikely. Docker uses
 * the same formula (moby: daemon/daemon.go, deriveULABaseNetwork).
 */
export function uniqueLocalPool(hostId: string): AddressPool {
  const digest = createHash("sha256").update(hostId).digest();
  const bytes = new Uint8Array(16);
  bytes[0] = 0xfd;
  bytes.set(digest.subarray(3, 8), 1);
  return { base: networkOf(interfaceAddress(addressFromBytes(bytes), 48)), size: 64 };
}

/**
 * Validates and sorts `default-address-pools`, clearing host bits and dropping entries contained in another
 * entry. Throws INVALID_POOL with the index of the first invalid entry.
 */
export function parseAddressPools(entries: readonly AddressPoolConfig[]): PredefinedPools {
  const pools = entries.map(parseAddressPool).sort((a, b) => comparePrefixes(a.base, b.base));
  const distinct: AddressPool[] = [];
  for (const candidate of pools) {
    const last = distinct.at(-1);
    // A block sorts directly before the blocks that it contains.
    if (last === undefined || !containsPrefix(last.base, candidate.base)) distinct.push(candidate);
  }
  return {
    4: distinct.filter(({ base }) => familyOf(base) === 4),
    6: distinct.filter(({ base }) => familyOf(base) === 6),
  };
}

function parseAddressPool({ base, size }: AddressPoolConfig, index: number): AddressPool {
  const invalid = (reason: string, cause?: unknown) =>
    new WeftError("INVALID_POOL", `network at index ${index} (${base}) ${reason}`, { cause });
  let prefix: Prefix;
  try {
    prefix = networkOf(parseInterfaceAddress(base));
  } catch (error) {
    if (!isWeftError(error)) throw error;
    throw invalid(`is not a subnet: ${error.message}`, error);
  }
  const bits = bitsOf(familyOf(prefix));
  if (!Number.isInteger(size) || size < 1 || size > bits) {
    throw invalid(`has invalid size ${size}: must be a prefix length between 1 and ${bits}`);
  }
  if (lengthOf(prefix) > size) {
    throw invalid(`has a smaller prefix (/${lengthOf(prefix)}) than the target size of that pool (/${size})`);
  }
  return { base: prefix, size };
}

function pool(base: string, size: number): AddressPool {
  return { base: parsePrefix(base), size };
}
