// A gossip connection carries one request and one response. Each side first sends a random challenge. A message
// is then an encrypted length followed by the encrypted body, both bound to the challenges. Without the key, a
// client can neither replay a recorded message nor make the daemon buffer a body.

import { systemRandom } from "../../core/index.ts";
import { type Cipher, sealOverhead } from "./cipher.ts";
import type { Stream } from "./transport/index.ts";

const challengeBytes = 16;
const lengthBytes = 4;
/** Fits a state with the maximum number of maximum-size entries. */
const maxMessageBytes = 32 << 20;

type Side = "client" | "server";
type Phase = "challenge" | "length" | "body" | "done";

export interface SecureStreamEvents {
  /** The challenges have been exchanged, so a message can be sent. */
  ready?(): void;
  /** The peer has proved that it has a gossip key. */
  authenticated?(): void;
  message(plain: Buffer): void;
  /** The peer closed the connection or violated the protocol. The owner must destroy the stream. */
  closed(): void;
}

/** Sends and receives one encrypted message on a connection. */
export class SecureStream {
  readonly #stream: Stream;
  readonly #cipher: Cipher;
  readonly #side: Side;
  readonly #events: SecureStreamEvents;
  readonly #challenge = Buffer.from(systemRandom.bytes(challengeBytes));
  /** Both challenges, the client's first. */
  #session = "";
  #phase: Phase = "challenge";
  /** Has exactly the size that the current phase expects. */
  #buffer = Buffer.alloc(challengeBytes);
  #filled = 0;

  constructor(stream: Stream, cipher: Cipher, side: Side, events: SecureStreamEvents) {
    this.#stream = stream;
    this.#cipher = cipher;
    this.#side = side;
    this.#events = events;
    stream.listen({ data: (chunk) => this.#receive(chunk), closed: () => events.closed() });
    if (side === "client") stream.write(this.#challenge);
  }

  send(plain: Buffer): void {
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(plain.length);
    const header = this.#cipher.seal(length, this.#context(this.#side, "length"));
    this.#stream.write(Buffer.concat([header, this.#cipher.seal(plain, this.#context(this.#side, "body"))]));
  }

  #receive(chunk: Uint8Array): void {
    let offset = 0;
    while (offset < chunk.length && this.#phase !== "done") {
      const part = chunk.subarray(offset, offset + this.#buffer.length - this.#filled);
      this.#buffer.set(part, this.#filled);
      this.#filled += part.length;
      offset += part.length;
      if (this.#filled < this.#buffer.length) return;
      if (this.#phase === "challenge") this.#readChallenge();
      else if (this.#phase === "length") this.#readLength();
      else this.#finish(this.#decrypt());
    }
  }

  #readChallenge(): void {
    const isClient = this.#side === "client";
    const challenges = isClient ? [this.#challenge, this.#buffer] : [this.#buffer, this.#challenge];
    this.#session = Buffer.concat(challenges).toString("hex");
    if (!isClient) this.#stream.write(this.#challenge);
    this.#expect("length", lengthBytes + sealOverhead);
    this.#events.ready?.();
  }

  #readLength(): void {
    const length = this.#decrypt()?.readUInt32BE();
    if (length === undefined || length > maxMessageBytes) {
      this.#finish(undefined);
      return;
    }
    this.#expect("body", length + sealOverhead);
    this.#events.authenticated?.();
  }

  #finish(message: Buffer | undefined): void {
    this.#expect("done", 0);
    if (message === undefined) this.#events.closed();
    else this.#events.message(message);
  }

  #expect(phase: Phase, bytes: number): void {
    this.#phase = phase;
    this.#buffer = Buffer.alloc(bytes);
    this.#filled = 0;
  }

  #decrypt(): Buffer | undefined {
    const sender = this.#side === "client" ? "server" : "client";
    return this.#cipher.open(this.#buffer, this.#context(sender, this.#phase));
  }

  #context(sender: Side, phase: Phase): string {
    return `${this.#session} ${sender} ${phase}`;
  }
}
