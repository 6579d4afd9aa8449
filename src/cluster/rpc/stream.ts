import { Duplex, type Writable } from "node:stream";
import { drained, WeftError } from "../../core/index.ts";
import { countStreamBytes } from "./buffer-garbage.ts";

/** How far a writer may get ahead of its reader. Allows about 30 MB/s at a round-trip time of 30 ms. */
export const windowBytes = 2 * 1024 * 1024;
const maxChunkBytes = 64 * 1024;

type StreamFrame = "data" | "credit" | "end" | "reset";
type SendFrame = (type: StreamFrame, payload?: Buffer) => void;

/**
 * A byte stream within an RpcConnection. Flow control is credit-based, so a slow reader blocks only its own
 * stream. A stream that is cut short fails with RESPONSE_LOST instead of ending.
 */
export class RpcStream extends Duplex {
  readonly #send: SendFrame;
  /** Bytes that may be sent before the peer grants more. */
  #credit = windowBytes;
  /** Bytes received since the last grant. */
  #received = 0;
  /** Continues a write that ran out of credit. */
  #resumeWrite: (() => void) | undefined;
  #hasPeerEnded = false;

  constructor(send: SendFrame) {
    super();
    this.#send = send;
    this.on("error", () => {}); // a stream can fail before its reader attaches, which then gets the error
  }

  /** Handles a frame from the peer. Throws RangeError if it violates the protocol. */
  receive(type: StreamFrame, payload: Buffer): void {
    switch (type) {
      case "data":
        this.#received += payload.length;
        if (this.#received > windowBytes) throw new RangeError("flow control window exceeded");
        countStreamBytes(payload.length);
        this.push(payload);
        break;
      case "credit":
        this.#credit = Math.min(windowBytes, this.#credit + payload.readUInt32BE());
        this.#resumeWrite?.();
        break;
      case "end":
        this.#hasPeerEnded = true;
        this.push(null);
        break;
      case "reset":
        this.abort(new WeftError("RESPONSE_LOST", "the stream was interrupted"));
    }
  }

  /** Fails the stream. If the peer had finished writing, the reader gets the remaining data first. */
  abort(error: WeftError): void {
    if (this.#hasPeerEnded && !this.readableEnded) this.once("end", () => this.destroy());
    else this.destroy(error);
  }

  override _read(): void {
    if (this.#received < windowBytes / 2) return;
    const grant = Buffer.alloc(4);
    grant.writeUInt32BE(this.#received);
    this.#received = 0;
    this.#send("credit", grant);
  }

  override _writev(writes: readonly { readonly chunk: Buffer }[], done: () => void): void {
    this.#flush(Buffer.concat(writes.map(({ chunk }) => chunk)), done);
  }

  override _final(done: () => void): void {
    this.#send("end");
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.#hasPeerEnded || !this.writableFinished) this.#send("reset");
    done(error);
  }

  #flush(bytes: Buffer, done: () => void): void {
    let rest = bytes;
    while (rest.length > 0 && this.#credit > 0) {
      const chunk = rest.subarray(0, Math.min(this.#credit, maxChunkBytes));
      this.#credit -= chunk.length;
      countStreamBytes(chunk.length);
      this.#send("data", chunk);
      rest = rest.subarray(chunk.length);
    }
    this.#resumeWrite = rest.length === 0 ? undefined : () => this.#flush(rest, done);
    if (rest.length === 0) process.nextTick(done); // batches small writes into one frame
  }
}

/** Writes a value as one line of JSON, and resolves when the stream has room for more or has closed. */
export async function writeLine(stream: Writable, value: unknown): Promise<void> {
  if (!stream.write(`${JSON.stringify(value)}\n`)) await drained(stream);
}

/** Returns a signal that aborts when the stream closes. */
export function closeSignal(stream: Writable): AbortSignal {
  const closed = new AbortController();
  stream.once("close", () => closed.abort());
  return closed.signal;
}

/** Returns the two ends of a stream from a node to itself. */
export function loopbackPair(): readonly [RpcStream, RpcStream] {
  const sendTo =
    (peer: () => RpcStream): SendFrame =>
    (type, payload = Buffer.alloc(0)) =>
      queueMicrotask(() => peer().receive(type, payload));
  const near: RpcStream = new RpcStream(sendTo(() => far));
  const far: RpcStream = new RpcStream(sendTo(() => near));
  return [near, far];
}
