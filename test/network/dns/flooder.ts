import { addressToBytes } from "../../../src/core/index.ts";
import { isKernelError } from "../../../src/linux/kernel/kernel-error.ts";
import { openTcpFor, openUdpTo } from "../../../src/linux/kernel/sockets.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { Framer } from "../../../src/network/dns/framing.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { resolver } from "./sandbox-client.ts";

const buffer = Buffer.alloc(65_536);

/** Called for each response. The buffer is reused after the call returns. */
type OnReply = (answer: Buffer) => void;

/** Sends UDP queries to a sandbox's resolver without waiting for responses. */
export class UdpFlooder {
  readonly #fd: number;
  sent = 0;

  constructor(netns: TestNetns) {
    this.#fd = openUdpTo(netns.path, resolver);
  }

  send(message: Uint8Array): void {
    sys.send(this.#fd, message, "send", "resolver");
    this.sent++;
  }

  /** Reads all pending responses. */
  drain(onReply: OnReply = () => {}): void {
    for (;;) {
      const length = sys.recvNow(this.#fd, buffer, "answer");
      if (length === undefined) return;
      onReply(buffer.subarray(0, length));
    }
  }

  close(): void {
    sys.close(this.#fd);
  }
}

/** Sends bytes to a sandbox's resolver over TCP, half-closes, and reads until EOF. */
export class TcpFlooder {
  readonly #fd: number;
  #unsent: Uint8Array;
  #closed = false;
  readonly #framer = new Framer(65_535);
  readonly #onReply: OnReply;

  constructor(netns: TestNetns, bytes: Uint8Array, onReply: OnReply = () => {}) {
    this.#onReply = onReply;
    this.#fd = openTcpFor(netns.path, resolver);
    this.#unsent = bytes;
    const address = Buffer.alloc(16); // struct sockaddr_in
    address.writeUInt16LE(sys.AF_INET, 0);
    address.writeUInt16BE(resolver.port, 2);
    address.set(addressToBytes(resolver.address), 4);
    sys.connectNow(this.#fd, address, "resolver");
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Sends and reads as much as possible without blocking. */
  pump(): void {
    try {
      this.#send();
      this.#receive();
    } catch (error) {
      if (!isKernelError(error)) throw error;
      this.close(); // the connection was reset
    }
  }

  /** Safe to call more than once. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    sys.close(this.#fd);
  }

  #send(): void {
    if (this.#unsent.length === 0) return;
    const sent = sys.sendNow(this.#fd, this.#unsent, this.#unsent.length) ?? 0;
    this.#unsent = this.#unsent.subarray(sent);
    if (this.#unsent.length === 0) sys.shutdown(this.#fd, sys.SHUT_WR);
  }

  #receive(): void {
    for (;;) {
      const length = sys.recvNow(this.#fd, buffer, "answers");
      if (length === undefined) return;
      if (length === 0) {
        this.close();
        return;
      }
      this.#framer.push(Buffer.from(buffer.subarray(0, length))); // the framer keeps partial frames
      for (let frame = this.#framer.next(); frame?.kind === "message"; frame = this.#framer.next()) {
        this.#onReply(Buffer.from(frame.message));
      }
    }
  }
}
