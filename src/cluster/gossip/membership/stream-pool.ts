import type { IpAddress } from "../../../core/index.ts";

/** The limits of a {@link StreamPool}. */
export interface PoolLimits {
  readonly streams: number;
  readonly streamsOfAddress: number;
  /** For the incomplete messages of all streams together. */
  readonly bytes: number;
}

/** An incoming stream whose message is incomplete, so that it has not proved the key yet. */
export interface UnprovenStream {
  readonly address: IpAddress;
  /** Called when the pool has removed the stream to make room. `limit` names the limit that was reached. */
  readonly evict: (limit: string) => void;
}

/**
 * Limits incoming streams. A full pool closes a stream of whoever takes the most, and never refuses a new stream. An honest stream
 * needs only a moment, so idle streams cannot keep it out.
 */
export class StreamPool {
  readonly #limits: PoolLimits;
  /** The bytes that each stream has received. The oldest stream comes first. */
  readonly #streams = new Map<UnprovenStream, number>();
  #bytes = 0;

  constructor(limits: PoolLimits) {
    this.#limits = limits;
  }

  /** Adds a stream. If there are too many then, evicts the oldest stream of the address that has the most. */
  add(stream: UnprovenStream): void {
    const { streams, streamsOfAddress } = this.#limits;
    this.#streams.set(stream, 0);
    if (this.#streams.size <= Math.min(streams, streamsOfAddress)) return;
    const counts = new Map<IpAddress, number>();
    for (const { address } of this.#streams.keys()) counts.set(address, (counts.get(address) ?? 0) + 1);
    const countOf = ({ address }: UnprovenStream) => counts.get(address) ?? 0;
    if (countOf(stream) > streamsOfAddress)
      this.#evict(countOf, `${streamsOfAddress} streams of one address`);
    else if (this.#streams.size > streams) this.#evict(countOf, `${streams} streams`);
  }

  /** Counts more bytes of a stream. While the pool holds too many bytes, evicts its largest stream. The counted stream may be the largest. */
  grow(stream: UnprovenStream, bytes: number): void {
    this.#streams.set(stream, this.#sizeOf(stream) + bytes);
    this.#bytes += bytes;
    while (this.#bytes > this.#limits.bytes)
      this.#evict((one) => this.#sizeOf(one), `${this.#limits.bytes} bytes of incomplete messages`);
  }

  /** Removes a stream, if the pool has it. */
  remove(stream: UnprovenStream): void {
    this.#bytes -= this.#sizeOf(stream);
    this.#streams.delete(stream);
  }

  #sizeOf(stream: UnprovenStream): number {
    return this.#streams.get(stream) ?? 0;
  }

  /** Evicts the oldest of the streams with the greatest weight. */
  #evict(weightOf: (stream: UnprovenStream) => number, limit: string): void {
    const victim = [...this.#streams.keys()].reduce((most, one) =>
      weightOf(one) > weightOf(most) ? one : most,
    );
    this.remove(victim);
    victim.evict(limit);
  }
}
