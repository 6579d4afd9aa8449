/** Number of bits per chunk. Smaller bitmaps use a single, shorter chunk. */
const chunkBits = 8192;

/**
 * A non-empty block of up to {@link chunkBits} bits, in one of three encodings:
 * - n (zero or positive): only bit n is set.
 * - ~n (negative): only bit n is clear.
 * - An array of 32-bit words: anything else.
 *
 * This avoids allocating an array for each scattered address in an IPv6 /64, or for a single address released
 * from a full chunk.
 */
type Chunk = number | Uint32Array;

/** Maximum bitmap size in bits. Every index up to 2^48 is a safe integer. */
export const maxBitmapSize = 2 ** 48;

/** One level of the bitmap. Bit i of level n + 1 is set when chunk i of level n is full. */
interface Level {
  readonly size: number;
  readonly chunkSize: number;
  readonly chunks: Map<number, Chunk>;
}

/**
 * A set of integers in [0, size) that finds the lowest free value in O(log size). It uses little memory when
 * nearly empty, nearly full, or filled sequentially.
 *
 * Level 0 holds the values in 8192-bit chunks, and only partially filled chunks are stored. A full chunk is
 * represented by one set bit in the next level up, which has the same structure. A missing chunk is therefore
 * full if its parent bit is set and empty otherwise, and the lowest clear parent bit identifies the first
 * chunk with free space.
 */
export class SparseBitmap {
  readonly #size: number;
  readonly #levels: Level[] = [];
  /** Starting point for free-value searches. Every value below it is in the set. */
  #floor = 0;

  /** Creates an empty set. `size` must be a power of two, at most {@link maxBitmapSize}. */
  constructor(size: number) {
    this.#size = size;
  }

  get isEmpty(): boolean {
    return this.#levels.every((level) => level.chunks.size === 0);
  }

  /** Size of the stored chunks, excluding map and object overhead. Numeric chunks count as 8 bytes. */
  get byteLength(): number {
    let bytes = 0;
    for (const level of this.#levels) {
      for (const chunk of level.chunks.values()) bytes += typeof chunk === "number" ? 8 : chunk.byteLength;
    }
    return bytes;
  }

  has(index: number): boolean {
    return this.#isSet(0, index);
  }

  /** Adds `index`. Returns false when it was already in the set. */
  add(index: number): boolean {
    if (!this.#set(0, index)) return false;
    if (index === this.#floor) this.#floor++;
    return true;
  }

  /** Removes `index`. Returns false when it was not in the set. */
  delete(index: number): boolean {
    if (!this.#clear(0, index)) return false;
    if (index < this.#floor) this.#floor = index;
    return true;
  }

  /** Returns the lowest number at or above `from` that is not in the set, or -1. */
  nextFree(from: number): number {
    return this.#nextClear(0, Math.max(from, this.#floor));
  }

  /** Counts the members in [`first`, `last`], in time proportional to the number of stored chunks. */
  count(first: number, last: number): number {
    let total = 0;
    let weight = 1;
    for (const level of this.#levels) {
      for (const [at, chunk] of level.chunks) {
        const start = at * chunkBits * weight;
        const end = start + level.chunkSize * weight - 1;
        if (end < first || start > last) continue;
        if (start >= first && end <= last) total += countBits(chunk, level.chunkSize) * weight;
        else total += countWithin(bitsIn(chunk, level.chunkSize), start, weight, first, last);
      }
      weight *= chunkBits;
    }
    return total;
  }

  #isSet(depth: number, index: number): boolean {
    const level = this.#levels[depth];
    if (level === undefined) return false;
    const at = Math.floor(index / chunkBits);
    const chunk = level.chunks.get(at);
    return chunk === undefined ? this.#isSet(depth + 1, at) : chunkHas(chunk, index % chunkBits);
  }

  #set(depth: number, index: number): boolean {
    const level = this.#levelAt(depth);
    const at = Math.floor(index / chunkBits);
    const bit = index % chunkBits;
    const chunk = level.chunks.get(at);
    if (chunk === undefined ? this.#isSet(depth + 1, at) : chunkHas(chunk, bit)) return false;
    const grown = chunkWith(chunk, bit, level.chunkSize);
    if (grown !== "full") {
      if (grown !== chunk) level.chunks.set(at, grown);
    } else if (level.size > chunkBits) {
      level.chunks.delete(at);
      this.#set(depth + 1, at);
    } else {
      // The top level has a single chunk and no level above it to mark it as full.
      level.chunks.set(at, fullWords(level.size));
    }
    return true;
  }

  #clear(depth: number, index: number): boolean {
    const level = this.#levels[depth];
    if (level === undefined) return false;
    const at = Math.floor(index / chunkBits);
    const bit = index % chunkBits;
    const chunk = level.chunks.get(at);
    if (chunk === undefined ? !this.#clear(depth + 1, at) : !chunkHas(chunk, bit)) return false;
    const left = chunkWithout(chunk ?? "full", bit, level.chunkSize);
    if (left === undefined) level.chunks.delete(at);
    else if (left !== chunk) level.chunks.set(at, left);
    return true;
  }

  #nextClear(depth: number, from: number): number {
    if (from >= this.#size / chunkBits ** depth) return -1;
    const level = this.#levels[depth];
    if (level === undefined) return from;
    const at = Math.floor(from / chunkBits);
    const chunk = level.chunks.get(at);
    if (chunk !== undefined) {
      const bit = firstClear(chunk, from % chunkBits, level.chunkSize);
      if (bit >= 0) return at * chunkBits + bit;
    } else if (!this.#isSet(depth + 1, at)) {
      return from;
    }
    const next = this.#nextClear(depth + 1, at + 1);
    if (next < 0) return -1;
    const partial = level.chunks.get(next);
    return next * chunkBits + (partial === undefined ? 0 : firstClear(partial, 0, level.chunkSize));
  }

  #levelAt(depth: number): Level {
    const existing = this.#levels[depth];
    if (existing !== undefined) return existing;
    const size = this.#size / chunkBits ** depth;
    const level = { size, chunkSize: Math.min(size, chunkBits), chunks: new Map<number, Chunk>() };
    this.#levels.push(level);
    return level;
  }
}

/** Counts the values in [`first`, `last`] covered by `bits`, where each bit represents `weight` values. */
function countWithin(
  bits: Iterable<number>,
  start: number,
  weight: number,
  first: number,
  last: number,
): number {
  let count = 0;
  for (const bit of bits) {
    const low = Math.max(start + bit * weight, first);
    const high = Math.min(start + (bit + 1) * weight - 1, last);
    if (low <= high) count += high - low + 1;
  }
  return count;
}

function chunkHas(chunk: Chunk, index: number): boolean {
  if (typeof chunk === "number") return chunk >= 0 ? chunk === index : ~chunk !== index;
  return (((chunk[index >>> 5] ?? 0) >>> (index & 31)) & 1) === 1;
}

/**
 * Sets bit `index`, which must be clear, in a chunk of `size` bits (undefined if empty). Returns the new
 * chunk, or "full" if all bits are now set. Array chunks are modified in place.
 */
function chunkWith(chunk: Chunk | undefined, index: number, size: number): Chunk | "full" {
  if (chunk === undefined) return size === 1 ? "full" : index;
  if (typeof chunk === "number") {
    if (chunk < 0 || size === 2) return "full";
    const words = new Uint32Array((size + 31) >>> 5);
    setBit(words, chunk);
    setBit(words, index);
    return words;
  }
  setBit(chunk, index);
  return isFull(chunk, index, size) ? "full" : chunk;
}

/**
 * Clears bit `index`, which must be set, in a chunk of `size` bits. Returns the new chunk, or undefined if it
 * is now empty. Array chunks are modified in place.
 */
function chunkWithout(chunk: Chunk | "full", index: number, size: number): Chunk | undefined {
  if (chunk === "full") return size === 1 ? undefined : ~index;
  if (typeof chunk === "number") {
    if (chunk >= 0 || size === 2) return undefined;
    const words = fullWords(size);
    clearBit(words, ~chunk);
    clearBit(words, index);
    return words;
  }
  clearBit(chunk, index);
  return chunk[index >>> 5] !== 0 || chunk.some((word) => word !== 0) ? chunk : undefined;
}

/** Returns an array chunk with all `size` bits set, for cases where the "full" marker can't be used. */
function fullWords(size: number): Uint32Array {
  return new Uint32Array((size + 31) >>> 5).fill(wordOf(size));
}

/** Returns the lowest clear bit at or above `from`, or -1. */
function firstClear(chunk: Chunk, from: number, size: number): number {
  if (typeof chunk === "number") {
    if (chunk < 0) return ~chunk >= from ? ~chunk : -1;
    const index = chunk === from ? from + 1 : from;
    return index < size ? index : -1;
  }
  let word = from >>> 5;
  let clear = ~(chunk[word] ?? 0) & (-1 << (from & 31));
  while (clear === 0) {
    word++;
    if (word >= chunk.length) return -1;
    clear = ~(chunk[word] ?? 0);
  }
  const index = word * 32 + lowestBit(clear);
  return index < size ? index : -1;
}

function countBits(chunk: Chunk, size: number): number {
  if (typeof chunk === "number") return chunk >= 0 ? 1 : size - 1;
  let count = 0;
  for (let word of chunk) {
    for (; word !== 0; word &= word - 1) count++;
  }
  return count;
}

/** Yields the indices of the set bits in ascending order. */
function* bitsIn(chunk: Chunk, size: number): Iterable<number> {
  if (typeof chunk !== "number") {
    for (const [i, bits] of chunk.entries()) {
      for (let word = bits; word !== 0; word &= word - 1) yield i * 32 + lowestBit(word);
    }
  } else if (chunk >= 0) {
    yield chunk;
  } else {
    for (let i = 0; i < size; i++) if (i !== ~chunk) yield i;
  }
}

function isFull(words: Uint32Array, index: number, size: number): boolean {
  const all = wordOf(size);
  if (words[index >>> 5] !== all) return false;
  // Scan from the top: addresses are usually allocated bottom-up, so clear bits tend to be there.
  for (let i = words.length - 1; i >= 0; i--) if (words[i] !== all) return false;
  return true;
}

/** Returns the unsigned value of each word in a full chunk of `size` bits. */
function wordOf(size: number): number {
  return size < 32 ? 2 ** size - 1 : 0xffffffff;
}

function setBit(words: Uint32Array, index: number): void {
  words[index >>> 5] = (words[index >>> 5] ?? 0) | (1 << (index & 31));
}

function clearBit(words: Uint32Array, index: number): void {
  words[index >>> 5] = (words[index >>> 5] ?? 0) & ~(1 << (index & 31));
}

/** Returns the index of the lowest set bit. `word` must not be 0. */
function lowestBit(word: number): number {
  return 31 - Math.clz32(word & -word);
}
