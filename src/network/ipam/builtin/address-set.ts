import {
  addressFromBytes,
  addressToBytes,
  bitsOf,
  familyOf,
  firstAddress,
  type IpAddress,
  type Ipv4,
  isIpv4,
  lastAddress,
  lengthOf,
  type Prefix,
} from "../../../core/index.ts";
import { maxBitmapSize, SparseBitmap } from "./sparse-bitmap.ts";

/**
 * An address's position in its pool, split into a region of up to 2^48 addresses and an offset, so that the
 * offset is always a safe integer. Pools with up to 48 host bits, including all IPv4 pools, only use region
 * 0.
 */
export interface PoolPosition {
  readonly region: bigint;
  readonly low: number;
}

/** An inclusive range of positions. */
export interface AddressRange {
  readonly first: PoolPosition;
  readonly last: PoolPosition;
}

/** The set of allocated addresses in an IPv4 or IPv6 pool of any size. */
export class AddressSet {
  readonly #layout: AddressLayout;
  readonly #bitmaps = new Map<bigint, SparseBitmap>();

  constructor(prefix: Prefix) {
    this.#layout = layoutOf(prefix);
  }

  /** The range covering the entire pool. */
  get range(): AddressRange {
    return this.#layout;
  }

  /** Number of addresses per region; see {@link PoolPosition}. */
  get regionSize(): number {
    return this.#layout.regionSize;
  }

  /** Size of the stored bitmaps in bytes; see {@link SparseBitmap.byteLength}. */
  get byteLength(): number {
    let bytes = 0;
    for (const bitmap of this.#bitmaps.values()) bytes += bitmap.byteLength;
    return bytes;
  }

  /** Returns the position of `address`, or undefined when it is outside the pool. */
  position(address: IpAddress): PoolPosition | undefined {
    return this.#layout.position(address);
  }

  address(position: PoolPosition): IpAddress {
    return this.#layout.address(position);
  }

  has({ region, low }: PoolPosition): boolean {
    return this.#bitmaps.get(region)?.has(low) ?? false;
  }

  /** Marks an address as allocated. Returns false if it already was. */
  add({ region, low }: PoolPosition): boolean {
    return this.#bitmap(region).add(low);
  }

  /** Frees the address at `position`. Returns false when it was already free. */
  delete({ region, low }: PoolPosition): boolean {
    const bitmap = this.#bitmaps.get(region);
    if (bitmap === undefined || !bitmap.delete(low)) return false;
    if (bitmap.isEmpty) this.#bitmaps.delete(region);
    return true;
  }

  /** Allocates the lowest free address in an inclusive range. Returns undefined if the range is full. */
  takeLowest({ first, last }: AddressRange): PoolPosition | undefined {
    let from = first.low;
    // This almost always runs once: only pools over 2^48 addresses have multiple regions.
    for (let region = first.region; region <= last.region; region++) {
      const low = this.#bitmaps.get(region)?.nextFree(from) ?? from;
      const end = region === last.region ? last.low : this.#layout.regionSize - 1;
      if (low >= 0 && low <= end) {
        this.#bitmap(region).add(low);
        return { region, low };
      }
      from = 0;
    }
    return undefined;
  }

  /** Counts the allocated addresses in a range. */
  count({ first, last }: AddressRange): bigint {
    let total = 0n;
    for (const [region, bitmap] of this.#bitmaps) {
      if (region < first.region || region > last.region) continue;
      const low = region === first.region ? first.low : 0;
      const high = region === last.region ? last.low : this.#layout.regionSize - 1;
      total += BigInt(bitmap.count(low, high));
    }
    return total;
  }

  #bitmap(region: bigint): SparseBitmap {
    const existing = this.#bitmaps.get(region);
    if (existing !== undefined) return existing;
    const bitmap = new SparseBitmap(this.#layout.regionSize);
    this.#bitmaps.set(region, bitmap);
    return bitmap;
  }
}

/** An order-preserving mapping between a prefix's addresses and their positions. */
export interface AddressLayout {
  /** Number of addresses in a region; a power of two. */
  readonly regionSize: number;
  readonly first: PoolPosition;
  readonly last: PoolPosition;
  /** Returns the position of `address`, or undefined when it is outside the prefix. */
  position(address: IpAddress): PoolPosition | undefined;
  address(position: PoolPosition): IpAddress;
}

export function layoutOf(prefix: Prefix): AddressLayout {
  const hostBits = bitsOf(familyOf(prefix)) - lengthOf(prefix);
  if (familyOf(prefix) === 4) return ipv4Layout(prefix, 2 ** hostBits);
  return ipv6Layout(prefix, hostBits);
}

// Avoids bigints and byte arrays, because the IPv4 path runs on every container start.
function ipv4Layout(prefix: Prefix, size: number): AddressLayout {
  const base = ipv4Number(firstAddress(prefix));
  return {
    regionSize: size,
    first: { region: 0n, low: 0 },
    last: { region: 0n, low: size - 1 },
    position(address) {
      if (!isIpv4(address)) return undefined;
      const low = ipv4Number(address) - base;
      return low >= 0 && low < size ? { region: 0n, low } : undefined;
    },
    address: ({ low }) => ipv4Text(base + low),
  };
}

/** Index of the first byte of an IPv6 address's low 48 bits. */
const lowStart = 10;

function ipv6Layout(prefix: Prefix, hostBits: number): AddressLayout {
  const base = addressToBytes(firstAddress(prefix));
  const single = 2 ** hostBits <= maxBitmapSize;
  const offset = single ? readNumber(base, lowStart, 16) : 0;
  const positionOf = (bytes: Uint8Array): PoolPosition => ({
    region: single ? 0n : readRegion(bytes),
    low: readNumber(bytes, lowStart, 16) - offset,
  });
  return {
    regionSize: single ? 2 ** hostBits : maxBitmapSize,
    first: positionOf(base),
    last: positionOf(addressToBytes(lastAddress(prefix))),
    position(address) {
      if (isIpv4(address)) return undefined;
      const bytes = addressToBytes(address);
      return shareBits(bytes, base, 128 - hostBits) ? positionOf(bytes) : undefined;
    },
    address({ region, low }) {
      const bytes = base.slice();
      writeNumber(bytes, lowStart, 16, offset + low);
      if (!single) {
        writeNumber(bytes, 4, lowStart, Number(region & 0xffff_ffff_ffffn));
        writeNumber(bytes, 0, 4, Number(region >> 48n));
      }
      return addressFromBytes(bytes);
    },
  };
}

/** Returns the high 80 bits of an IPv6 address. */
function readRegion(bytes: Uint8Array): bigint {
  return (BigInt(readNumber(bytes, 0, 4)) << 48n) | BigInt(readNumber(bytes, 4, lowStart));
}

/** Reads a big-endian integer of up to six bytes. */
function readNumber(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let i = start; i < end; i++) value = value * 256 + (bytes[i] ?? 0);
  return value;
}

function writeNumber(bytes: Uint8Array, start: number, end: number, value: number): void {
  let rest = value;
  for (let i = end - 1; i >= start; i--) {
    bytes[i] = rest % 256;
    rest = Math.floor(rest / 256);
  }
}

/** Whether the first `count` bits of two addresses are equal. */
function shareBits(a: Uint8Array, b: Uint8Array, count: number): boolean {
  const whole = count >>> 3;
  for (let i = 0; i < whole; i++) if (a[i] !== b[i]) return false;
  const rest = count & 7;
  return rest === 0 || ((a[whole] ?? 0) ^ (b[whole] ?? 0)) >>> (8 - rest) === 0;
}

/** Converts a canonical IPv4 address to an unsigned 32-bit integer. */
function ipv4Number(address: IpAddress): number {
  let value = 0;
  let part = 0;
  for (let i = 0; i < address.length; i++) {
    const code = address.charCodeAt(i);
    if (code !== 46) {
      part = part * 10 + code - 48;
      continue;
    }
    value = value * 256 + part;
    part = 0;
  }
  return value * 256 + part;
}

function ipv4Text(value: number): Ipv4 {
  const text = `${value >>> 24}.${(value >>> 16) & 255}.${(value >>> 8) & 255}.${value & 255}`;
  return text as Ipv4; // dotted decimal is already canonical
}
