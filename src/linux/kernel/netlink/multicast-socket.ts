import { isKernelError } from "../kernel-error.ts";
import * as sys from "../syscalls.ts";
import { discardAll, openListener } from "./listen.ts";
import { type NetlinkMessage, readMessages } from "./message.ts";

/** Socket receive buffer size. Must fit all messages that arrive between drain() calls. */
const receiveBufferBytes = 8 * 1024 * 1024;

/**
 * Buffers kernel notifications until {@link MulticastSocket.drain} is called. It needs no thread and never
 * blocks. Use NetlinkMonitor to be notified immediately.
 */
export class MulticastSocket {
  readonly #fd: number;
  readonly #buffer = Buffer.allocUnsafe(64 * 1024);

  private constructor(fd: number) {
    this.#fd = fd;
  }

  /**
   * Opens a netlink socket in the calling thread's network namespace and joins `groups` (RTNLGRP_*). `filter`
   * is an optional classic BPF socket filter. Throws KernelError.
   */
  static open(family: number, groups: readonly number[], filter?: Uint8Array): MulticastSocket {
    return new MulticastSocket(openListener(family, groups, receiveBufferBytes, filter));
  }

  /**
   * Yields all messages received since the last call. Each is valid only until the next is requested. Throws
   * KernelError. ENOBUFS means the kernel dropped messages; the rest of the queue is then discarded and the
   * caller must resync.
   */
  *drain(): Generator<NetlinkMessage> {
    for (;;) {
      let length: number | undefined;
      try {
        length = sys.recvNow(this.#fd, this.#buffer, "multicast");
      } catch (error) {
        if (isKernelError(error, "EINTR")) continue;
        if (isKernelError(error, "ENOBUFS")) discardAll(this.#fd);
        throw error;
      }
      if (length === undefined) return;
      yield* readMessages(this.#buffer.subarray(0, length));
    }
  }

  close(): void {
    sys.close(this.#fd);
  }
}
