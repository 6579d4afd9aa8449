import * as sys from "./syscalls.ts";

/** The sender or receiver of a datagram. */
export interface Ipv4Peer {
  /** Dotted decimal. */
  readonly address: string;
  readonly port: number;
}

export interface DatagramBatchInit {
  /** Maximum number of datagrams received per system call. */
  readonly slots: number;
  /** Maximum datagram size. Longer datagrams are truncated, as with recvmsg(2). */
  readonly maxBytes: number;
  /** Size of the buffer shared by all queued replies. A reply larger than this is dropped. */
  readonly replyBytes: number;
}

/** Size of struct sockaddr_in, in bytes. */
const sockaddrBytes = 16;

/**
 * Batched I/O for IPv4 UDP sockets using recvmmsg(2) and sendmmsg(2). The kernel structs are set up once, so
 * there is no per-datagram system call, and the only allocation is the payload copy.
 *
 * Sockets can share a batch, but you must receive, reply and flush on one socket before calling `receive` on
 * the next.
 */
export class DatagramBatch {
  readonly #slots: number;
  readonly #maxBytes: number;
  // We pass raw pointers into these buffers to the kernel, so they must live as long as the batch.
  readonly #bytes: Buffer;
  readonly #replies: Buffer;
  readonly #repliesAddress: number;
  readonly #sockaddrs: Buffer;
  readonly #received: Headers;
  readonly #queued: Headers;
  #queuedCount = 0;
  #queuedBytes = 0;
  #dropped = 0;

  constructor({ slots, maxBytes, replyBytes }: DatagramBatchInit) {
    this.#slots = slots;
    this.#maxBytes = maxBytes;
    this.#bytes = Buffer.allocUnsafeSlow(slots * maxBytes);
    this.#replies = Buffer.allocUnsafeSlow(replyBytes);
    this.#repliesAddress = sys.addressOf(this.#replies);
    this.#sockaddrs = Buffer.alloc((slots + 1) * sockaddrBytes); // the last one is for place()
    const sockaddrs = sys.addressOf(this.#sockaddrs);
    this.#received = new Headers(slots, sockaddrs);
    this.#queued = new Headers(slots + 1, sockaddrs);
    const bytes = sys.addressOf(this.#bytes);
    for (let slot = 0; slot < slots; slot++) {
      this.#received.setPeer(slot, slot);
      this.#received.setData(slot, bytes + slot * maxBytes, maxBytes);
    }
  }

  /**
   * Receives up to `limit` datagrams without blocking and returns the count. Overwrites the previous batch.
   * Throws KernelError.
   */
  receive(fd: number, limit: number): number {
    return sys.recvmmsgNow(fd, this.#received.from(0), Math.min(limit, this.#slots));
  }

  /** Returns a copy of the received datagram in `slot`. */
  message(slot: number): Buffer {
    const length = this.#received.receivedBytes(slot);
    const message = Buffer.allocUnsafe(length);
    const start = slot * this.#maxBytes;
    this.#bytes.copy(message, 0, start, start + length);
    return message;
  }

  /** Returns the sender of the datagram in `slot`. */
  peer(slot: number): Ipv4Peer {
    const start = slot * sockaddrBytes;
    const address = this.#sockaddrs.subarray(start + 4, start + 8).join(".");
    return { address, port: this.#sockaddrs.readUInt16BE(start + 2) };
  }

  /**
   * Registers the sender of a datagram received outside the batch and returns a slot to reply to. The slot is
   * valid until the next call.
   */
  place({ address, port }: Ipv4Peer): number {
    const start = this.#slots * sockaddrBytes;
    this.#sockaddrs.writeUInt16LE(sys.AF_INET, start);
    this.#sockaddrs.writeUInt16BE(port, start + 2);
    let at = start + 4;
    let byte = 0;
    for (let i = 0; i < address.length; i++) {
      const digit = address.charCodeAt(i) - 0x30;
      if (digit >= 0) byte = byte * 10 + digit;
      else {
        this.#sockaddrs[at++] = byte; // a dot
        byte = 0;
      }
    }
    this.#sockaddrs[at] = byte;
    return this.#slots;
  }

  /** Queues a copy of `reply` for the sender in `slot`, flushing the queue first if it is full. */
  reply(fd: number, slot: number, reply: Uint8Array): void {
    const full = this.#queuedCount > this.#slots;
    if (full || this.#queuedBytes + reply.length > this.#replies.length) this.#send(fd);
    if (reply.length > this.#replies.length) {
      this.#dropped++;
      return;
    }
    this.#replies.set(reply, this.#queuedBytes);
    this.#queued.setPeer(this.#queuedCount, slot);
    this.#queued.setData(this.#queuedCount, this.#repliesAddress + this.#queuedBytes, reply.length);
    this.#queuedCount++;
    this.#queuedBytes += reply.length;
  }

  /** Sends the queued replies. Returns the number of replies dropped since the last flush. */
  flush(fd: number): number {
    this.#send(fd);
    const dropped = this.#dropped;
    this.#dropped = 0;
    return dropped;
  }

  #send(fd: number): void {
    for (let done = 0; done < this.#queuedCount;) {
      const sent = sys.sendmmsgNow(fd, this.#queued.from(done), this.#queuedCount - done);
      if (sent === 0) this.#dropped++; // skip the rejected datagram and try the rest
      done += Math.max(sent, 1);
    }
    this.#queuedCount = 0;
    this.#queuedBytes = 0;
  }
}

/** Sizes and field offsets of struct mmsghdr and struct iovec, in pointer-sized words. */
const header = { words: 8, name: 0, nameLength: 1, vector: 2, vectorCount: 3, received: 7 };
const vector = { words: 2, base: 0, length: 1 };
const wordBytes = 8;
const uint32sPerWord = 2;

/** An array of struct mmsghdr. Each element has a single iovec and an address in `sockaddrs`. */
class Headers {
  readonly #sockaddrs: number;
  readonly #headers: Uint32Array;
  readonly #vectors: Uint32Array;
  readonly #bytes: Buffer;

  constructor(count: number, sockaddrs: number) {
    this.#sockaddrs = sockaddrs;
    // Use explicit ArrayBuffers; otherwise the garbage collector may move a small typed array.
    this.#headers = new Uint32Array(new ArrayBuffer(count * header.words * wordBytes));
    this.#vectors = new Uint32Array(new ArrayBuffer(count * vector.words * wordBytes));
    this.#bytes = Buffer.from(this.#headers.buffer);
    const vectors = sys.addressOf(this.#vectors);
    for (let i = 0; i < count; i++) {
      const word = i * header.words;
      this.#headers[(word + header.nameLength) * uint32sPerWord] = sockaddrBytes;
      setWord(this.#headers, word + header.vector, vectors + i * vector.words * wordBytes);
      this.#headers[(word + header.vectorCount) * uint32sPerWord] = 1;
    }
  }

  /** Returns a view of the array starting at element `index`, to pass to a system call. */
  from(index: number): Buffer {
    const start = index * header.words * wordBytes;
    return start === 0 ? this.#bytes : this.#bytes.subarray(start);
  }

  setPeer(index: number, slot: number): void {
    setWord(this.#headers, index * header.words + header.name, this.#sockaddrs + slot * sockaddrBytes);
  }

  setData(index: number, address: number, length: number): void {
    setWord(this.#vectors, index * vector.words + vector.base, address);
    setWord(this.#vectors, index * vector.words + vector.length, length);
  }

  /** Number of bytes that the kernel wrote for a received datagram. */
  receivedBytes(index: number): number {
    return this.#headers[(index * header.words + header.received) * uint32sPerWord] ?? 0;
  }
}

/** Writes a pointer or a size_t in little-endian order, with the low half first. */
function setWord(words: Uint32Array, word: number, value: number): void {
  words[word * uint32sPerWord] = value; // modulo 2^32
  words[word * uint32sPerWord + 1] = value / 2 ** 32;
}
