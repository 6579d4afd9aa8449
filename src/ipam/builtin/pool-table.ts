import {
  type Family,
  familyOf,
  firstAddress,
  lastAddress,
  lengthOf,
  overlaps,
  type Prefix,
  WeftError,
} from "../../core/index.ts";
import { type AddressRange, AddressSet, type Position } from "./address-set.ts";
import type { AddressPool } from "./address-spaces.ts";
import { bitsOfPrefix, type PrefixBits, PrefixTrie, prefixFromBits } from "./prefix-trie.ts";

/** An allocated subnet and its taken addresses. The subnet's sub-pools share one Pool. */
export interface Pool {
  readonly prefix: Prefix;
  readonly addresses: AddressSet;
  readonly reserved: readonly Position[];
}

/** The meaning of one pool id: a pool, and the part of it that addresses are chosen from. */
export interface Slice {
  readonly pool: Pool;
  readonly range: AddressRange;
  /** The last address chosen. Serial allocation continues after it. */
  cursor: Position | undefined;
}

interface Predefined {
  readonly base: PrefixBits;
  readonly size: number;
}

interface Entry {
  readonly pool: Pool;
  readonly bits: PrefixBits;
  /** Set while the pool itself is allocated, not only its sub-pools. */
  whole: Slice | undefined;
  readonly children: Map<Prefix, Slice>;
}

/**
 * The pools of one address family in one address space. A pool exists while the pool itself or one of its sub-pools is
 * allocated.
 *
 * The overlap rules are Docker's (moby: daemon/libnetwork/ipams/defaultipam/address_space.go, allocateSubnetL). A
 * request without a sub-pool must not overlap any pool. A request with a sub-pool is refused only when the same
 * sub-pool is already allocated. The sub-pools of one pool share its addresses.
 */
export class PoolTable {
  readonly #family: Family;
  readonly #predefined: readonly Predefined[];
  readonly #taken = new PrefixTrie();
  readonly #entries = new Map<Prefix, Entry>();

  /** `predefined` must be of `family` and sorted, as {@link parseAddressPools} returns it. */
  constructor(family: Family, predefined: readonly AddressPool[]) {
    this.#family = family;
    this.#predefined = predefined.map(({ base, size }) => ({ base: bitsOfPrefix(base), size }));
  }

  /** Allocates `prefix`, or only its part `subPool`. Throws POOL_OVERLAP. */
  allocate(prefix: Prefix, subPool: Prefix | undefined): Slice {
    const bits = bitsOfPrefix(prefix);
    const refused = subPool === undefined ? this.#taken.overlaps(bits) : this.find(prefix, subPool);
    if (refused) {
      throw new WeftError(
        "POOL_OVERLAP",
        "invalid pool request: Pool overlaps with other one on this address space",
        { details: { pool: prefix, subPool } },
      );
    }
    return this.#add(prefix, bits, subPool);
  }

  /**
   * Allocates the lowest predefined subnet that overlaps neither an allocated pool nor a prefix in `exclude` or `avoid`. If there is
   * none, it takes a part of the broadest prefix in `avoid` that has room, but never a whole one. `size` is the wanted prefix
   * length; when undefined, each predefined block has its own. Throws POOLS_EXHAUSTED when no subnet is free, and INVALID_POOL when
   * no predefined block is large enough for `size`.
   */
  allocateAny(size: number | undefined, exclude: readonly Prefix[], avoid: readonly Prefix[]): Slice {
    const pools = this.#predefined.filter(({ base }) => size === undefined || base.length <= size);
    if (size !== undefined && pools.length === 0)
      throw new WeftError(
        "INVALID_POOL",
        `invalid address pool: no default pool has room for a /${size}: ask for a smaller subnet, or name one`,
      );
    const [excluded, avoided] = [this.#bitsOf(exclude), this.#bitsOf(avoid)];
    const lengths = new Set([0, ...avoided.map(({ length }) => length).sort((a, b) => a - b)]);
    for (const longestIgnored of lengths)
      for (const pool of pools) {
        const wanted = size ?? pool.size;
        const kept = avoided.filter(({ length }) => length > longestIgnored || length >= wanted);
        const bits = this.#taken.lowestFree(pool.base, wanted, [...excluded, ...kept]);
        if (bits !== undefined) return this.#add(prefixFromBits(bits), bits, undefined);
      }
    const bases = pools.map(({ base }) => prefixFromBits(base));
    const inTheWay = [...exclude, ...avoid].filter((prefix) => bases.some((base) => overlaps(base, prefix)));
    const cause = inTheWay.length === 0 ? "" : `, because the host uses ${listOf(inTheWay)} already`;
    throw new WeftError(
      "POOLS_EXHAUSTED",
      `all predefined address pools have been fully subnetted${cause}: choose a subnet, or add others to default-address-pools`,
      { details: { pools: bases, excluded: inTheWay } },
    );
  }

  /**
   * Allocates a pool that was allocated before a restart. Does not check for overlaps, because the overlap rules accept
   * some pools only in a certain order. Throws POOL_OVERLAP when the same pool is already allocated.
   */
  restore(prefix: Prefix, subPool: Prefix | undefined): Slice {
    if (this.find(prefix, subPool) !== undefined) return this.allocate(prefix, subPool);
    return this.#add(prefix, bitsOfPrefix(prefix), subPool);
  }

  /** Returns the slice for `prefix` and `subPool`, or undefined when it is not allocated. */
  find(prefix: Prefix, subPool: Prefix | undefined): Slice | undefined {
    const entry = this.#entries.get(prefix);
    return subPool === undefined ? entry?.whole : entry?.children.get(subPool);
  }

  /** Releases a slice. Returns false when it is not allocated. The pool is removed with its last slice. */
  release(prefix: Prefix, subPool: Prefix | undefined): boolean {
    const entry = this.#entries.get(prefix);
    if (entry === undefined || this.find(prefix, subPool) === undefined) return false;
    if (subPool === undefined) entry.whole = undefined;
    else entry.children.delete(subPool);
    if (entry.whole === undefined && entry.children.size === 0) {
      this.#entries.delete(prefix);
      this.#taken.delete(entry.bits);
    }
    return true;
  }

  #bitsOf(prefixes: readonly Prefix[]): readonly PrefixBits[] {
    return prefixes.filter((prefix) => familyOf(prefix) === this.#family).map(bitsOfPrefix);
  }

  #add(prefix: Prefix, bits: PrefixBits, subPool: Prefix | undefined): Slice {
    const entry = this.#entries.get(prefix) ?? this.#newEntry(prefix, bits);
    const slice = { pool: entry.pool, range: rangeOf(entry.pool, subPool), cursor: undefined };
    if (subPool === undefined) entry.whole = slice;
    else entry.children.set(subPool, slice);
    return slice;
  }

  #newEntry(prefix: Prefix, bits: PrefixBits): Entry {
    const entry: Entry = { pool: newPool(prefix), bits, whole: undefined, children: new Map() };
    this.#entries.set(prefix, entry);
    this.#taken.add(bits);
    return entry;
  }
}

/** Returns the largest prefixes as text. */
function listOf(prefixes: readonly Prefix[]): string {
  const sorted = [...new Set(prefixes)].sort((a, b) => lengthOf(a) - lengthOf(b));
  const more = sorted.length > 5 ? ` and ${sorted.length - 5} more subnets` : "";
  return `${sorted.slice(0, 5).join(", ")}${more}`;
}

function newPool(prefix: Prefix): Pool {
  const addresses = new AddressSet(prefix);
  const reserved = reservedPositions(prefix, addresses.range);
  for (const position of reserved) addresses.add(position);
  return { prefix, addresses, reserved };
}

/**
 * Returns the addresses that no interface may have. These are the first address of each subnet (IPv4: network address;
 * IPv6: subnet-router anycast address, RFC 4291 §2.6.1) and the last IPv4 address (broadcast). Subnets of one or two
 * addresses reserve none (RFC 3021 for IPv4, RFC 6164 for IPv6).
 */
function reservedPositions(prefix: Prefix, { first, last }: AddressRange): readonly Position[] {
  if (first.region === last.region && last.low - first.low < 2) return [];
  return familyOf(prefix) === 4 ? [first, last] : [first];
}

function rangeOf(pool: Pool, subPool: Prefix | undefined): AddressRange {
  if (subPool === undefined) return pool.addresses.range;
  const first = pool.addresses.position(firstAddress(subPool));
  const last = pool.addresses.position(lastAddress(subPool));
  if (first === undefined || last === undefined) {
    throw new WeftError("INVALID_POOL", "invalid address subpool", {
      details: { pool: pool.prefix, subPool },
    });
  }
  return { first, last };
}
