const lengthBytes = 2;

/** A complete message, or the declared length of an oversized one. */
export type Frame =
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
  #begun: Uint8Array = new Uint8Array(0);
  #begunBytes = 0;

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
  next(): Frame | undefined {
    return this.#begunBytes === 0 ? this.#fromChunk() : this.#fromBegun();
  }

  #fromChunk(): Frame | undefined {
    const left = this.#chunk.length - this.#at;
    if (left === 0) return undefined;
    if (left < lengthBytes) return this.#begin(lengthBytes);
    const length = this.#lengthAt(this.#chunk, this.#at);
    if (length > this.#maxBytes) return { kind: "too-long", length };
    if (left < lengthBytes + length) return this.#begin(lengthBytes + length);
    const start = this.#at + lengthBytes;
    this.#at = start + length;
    return { kind: "message", message: this.#chunk.subarray(start, this.#at) };
  }

  /** Copies the rest of the chunk, so that the chunk's memory can be freed. */
  #begin(wanted: number): undefined {
    this.#begun = new Uint8Array(wanted);
    this.#fill();
  }

  #fromBegun(): Frame | undefined {
    this.#fill();
    if (this.#begunBytes < this.#begun.length) return undefined;
    const length = this.#lengthAt(this.#begun, 0);
    if (length > this.#maxBytes) return { kind: "too-long", length };
    if (this.#begun.length < lengthBytes + length) {
      const longer = new Uint8Array(lengthBytes + length);
      longer.set(this.#begun);
      this.#begun = longer;
      return this.#fromBegun();
    }
    const message = this.#begun.subarray(lengthBytes);
    this.#begun = new Uint8Array(0);
    this.#begunBytes = 0;
    return { kind: "message", message };
  }

  #fill(): void {
    const wanted = this.#begun.length - this.#begunBytes;
    const part = this.#chunk.subarray(this.#at, this.#at + wanted);
    this.#begun.set(part, this.#begunBytes);
    this.#begunBytes += part.length;
    this.#at += part.length;
  }

  #lengthAt(bytes: Uint8Array, at: number): number {
    return ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
  }
}
