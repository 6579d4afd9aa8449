import { isKernelError } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";

/** A stand-in for systemd's Type=notify datagram socket. A leading `@` means an abstract name. */
export class NotifySocket {
  readonly address: string;
  readonly #fd: number;

  /** Binds in the calling thread's network namespace, since abstract names are per namespace. */
  constructor(address: string) {
    this.address = address;
    this.#fd = sys.socket(sys.AF_UNIX, sys.SOCK_DGRAM | sys.SOCK_NONBLOCK, 0);
    const bytes = Buffer.alloc(2 + Buffer.byteLength(address));
    bytes.writeUInt16LE(sys.AF_UNIX, 0);
    bytes.write(address, 2);
    if (address.startsWith("@")) bytes[2] = 0;
    sys.bind(this.#fd, bytes, address);
  }

  /** Returns the messages received since the last call. */
  received(): readonly string[] {
    const messages: string[] = [];
    const buffer = Buffer.alloc(4096);
    for (;;) {
      try {
        messages.push(buffer.toString("utf8", 0, sys.recv(this.#fd, buffer, 0, this.address)));
      } catch (error) {
        if (isKernelError(error, "EAGAIN")) return messages;
        throw error;
      }
    }
  }

  close(): void {
    sys.close(this.#fd);
  }
}
