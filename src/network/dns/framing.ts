const lengthBytes = 2;

/** A complete message, or the declared length of an oversized one. */
export type DnsFrame =
  | { readonly kind: "message"; readonly message: Uint8Array }
  | { readonly kind: "too-long"; readonly length: number };

/**
 * Splits a TCP stream into DNS messages, each prefixed with a two-byte length (RFC 1035 §4.2.2). Callers pull
 * one message at a time, so they can pause mid-chunk. Buffers at most the latest chunk plus one partial
 * message of up to `maxBytes`.
 */
export class Framer {
  readonly #maxBytes: number;
  #chunk: Uint8Array = new Uint8Array(0);
  #at = 0;
  /** A partial message, including its length prefix, carried over between chunks. Empty if none. */
  #partial: Uint8Array = new Uint8Array(0);
  #partialBytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Adds a chunk. Drain it with {@link Framer.next} before pushing another. */
  push(chunk: Uint8Array): void {
    const rest = this.#chunk.subarray(this.#at);
    this.#chunk = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    this.#at = 0;
  }

  /** Returns the next complete message, if any. The stream is unusable after "too-long". */
  next(): DnsFrame | undefined {
    return this.#partialBytes === 0 ? this.#fromChunk() : this.#fromPartial();
  }

  #fromChunk(): DnsFrame | undefined {
    const left = this.#chunk.length - this.#at;
    if (left === 0) return undefined;
    if (left < lengthBytes) return this.#startPartial(lengthBytes);
    const length = this.#lengthAt(this.#chunk, this.#at);
    if (length > this.#maxBytes) return { kind: "too-long", length };
    if (left < lengthBytes + length) return this.#startPartial(lengthBytes + length);
    const start = this.#at + lengthBytes;
    this.#at = start + length;
    return { kind: "message", message: this.#chunk.subarray(start, this.#at) };
  }

  /** Copies the rest of the chunk, so that the chunk's memory can be freed. */
  #startPartial(wanted: number): undefined {
    this.#partial = new Uint8Array(wanted);
    this.#fill();
  }

  #fromPartial(): DnsFrame | undefined {
    this.#fill();
    if (this.#partialBytes < this.#partial.length) return undefined;
    const length = this.#lengthAt(this.#partial, 0);
    if (length > this.#maxBytes) return { kind: "too-long", length };
    if (this.#partial.length < lengthBytes + length) {
      const longer = new Uint8Array(lengthBytes + length);
      longer.set(this.#partial);
      this.#partial = longer;
      return this.#fromPartial();
    }
    const message = this.#partial.subarray(lengthBytes);
    this.#partial = new Uint8Array(0);
    this.#partialBytes = 0;
    return { kind: "message", message };
  }

  #fill(): void {
    const wanted = this.#partial.length - this.#partialBytes;
    const part = this.#chunk.subarray(this.#at, this.#at + wanted);
    this.#partial.set(part, this.#partialBytes);
    this.#partialBytes += part.length;
    this.#at += part.length;
  }

  #lengthAt(bytes: Uint8Array, at: number): number {
    return ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
  }
}
