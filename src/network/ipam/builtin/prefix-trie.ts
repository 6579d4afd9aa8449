import { addressFromBytes, addressPart, addressToBytes, lengthOf, type Prefix } from "../../../core/index.ts";

/** A trie node for one prefix. Every node has an allocated prefix at or below it. */
interface Node {
  taken: boolean;
  zero: Node | undefined;
  one: Node | undefined;
  /** Prefix length of the largest free block at or below this node; Infinity when there is none. */
  free: number;
}

/** The binary representation of a prefix used by the trie. */
export interface PrefixBits {
  /** The first address of the prefix. */
  readonly bytes: Uint8Array;
  readonly length: number;
}

export function bitsOfPrefix(prefix: Prefix): PrefixBits {
  return { bytes: addressToBytes(addressPart(prefix)), length: lengthOf(prefix) };
}

export function prefixFromBits({ bytes, length }: PrefixBits): Prefix {
  return `${addressFromBytes(bytes)}/${length}` as Prefix; // the bits after `length` are all zero
}

/**
 * A binary trie of the allocated prefixes in one address family. Prefixes may be nested. `overlaps` is
 * O(prefix length), regardless of how many prefixes are allocated.
 */
export class PrefixTrie {
  #root: Node | undefined;

  /** Inserts `prefix`, which must not already be present. */
  add(prefix: PrefixBits): void {
    this.#root = add(this.#root, prefix, 0);
  }

  /** Removes `prefix`. Does nothing unless there is an exact match. */
  delete(prefix: PrefixBits): void {
    this.#root = remove(this.#root, prefix, 0);
  }

  /** Whether any allocated prefix contains, equals or is contained in the given prefix. */
  overlaps({ bytes, length }: PrefixBits): boolean {
    let node = this.#root;
    for (let depth = 0; node !== undefined && depth < length; depth++) {
      if (node.taken) return true;
      node = bitAt(bytes, depth) ? node.one : node.zero;
    }
    return node !== undefined;
  }

  /** Returns the lowest free prefix of `length` bits within `base` that doesn't overlap `exclude`. */
  lowestFree(base: PrefixBits, length: number, exclude: readonly PrefixBits[]): PrefixBits | undefined {
    if (length < base.length) return undefined;
    let node = this.#root;
    let near = exclude;
    for (let depth = 0; depth < base.length; depth++) {
      if (node?.taken || near.some((other) => other.length <= depth)) return undefined;
      const bit = bitAt(base.bytes, depth);
      near = onSide(near, depth, bit);
      node = bit ? node?.one : node?.zero;
    }
    const bytes = base.bytes.slice();
    return search(node, base.length, length, bytes, near) ? { bytes, length } : undefined;
  }
}

function bitAt(bytes: Uint8Array, depth: number): boolean {
  return (((bytes[depth >>> 3] ?? 0) >>> (7 - (depth & 7))) & 1) === 1;
}

/** Returns the `prefixes` whose bit at `depth` is `bit`. All of them must be longer than `depth`. */
function onSide(prefixes: readonly PrefixBits[], depth: number, bit: boolean): readonly PrefixBits[] {
  return prefixes.length === 0 ? prefixes : prefixes.filter(({ bytes }) => bitAt(bytes, depth) === bit);
}

function add(node: Node | undefined, prefix: PrefixBits, depth: number): Node {
  const here = node ?? { taken: false, zero: undefined, one: undefined, free: depth };
  if (depth === prefix.length) here.taken = true;
  else if (bitAt(prefix.bytes, depth)) here.one = add(here.one, prefix, depth + 1);
  else here.zero = add(here.zero, prefix, depth + 1);
  return updateFree(here, depth);
}

function remove(node: Node | undefined, prefix: PrefixBits, depth: number): Node | undefined {
  if (node === undefined) return undefined;
  if (depth === prefix.length) node.taken = false;
  else if (bitAt(prefix.bytes, depth)) node.one = remove(node.one, prefix, depth + 1);
  else node.zero = remove(node.zero, prefix, depth + 1);
  if (!node.taken && node.zero === undefined && node.one === undefined) return undefined;
  return updateFree(node, depth);
}

function updateFree(node: Node, depth: number): Node {
  const child = (side: Node | undefined) => (side === undefined ? depth + 1 : side.free);
  node.free = node.taken ? Number.POSITIVE_INFINITY : Math.min(child(node.zero), child(node.one));
  return node;
}

/**
 * Finds the lowest free prefix of `length` bits below `node` and writes it to `path`, starting at bit
 * `depth`. If there is none, returns false and leaves those bits zero. `near` holds the excluded prefixes
 * that overlap the path so far.
 */
function search(
  node: Node | undefined,
  depth: number,
  length: number,
  path: Uint8Array,
  near: readonly PrefixBits[],
): boolean {
  if (node !== undefined && node.free > length) return false;
  if (near.some((other) => other.length <= depth)) return false;
  if (node === undefined && near.length === 0) return true;
  if (depth === length) return false;
  if (search(node?.zero, depth + 1, length, path, onSide(near, depth, false))) return true;
  const byte = depth >>> 3;
  const bit = 1 << (7 - (depth & 7));
  path[byte] = (path[byte] ?? 0) | bit;
  if (search(node?.one, depth + 1, length, path, onSide(near, depth, true))) return true;
  path[byte] = (path[byte] ?? 0) & ~bit;
  return false;
}
