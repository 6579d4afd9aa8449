import { writeFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import type { Writable } from "node:stream";
import {
  type Clock,
  type OutputChunk,
  type PipedInput,
  systemClock,
  systemCodeOf,
} from "../../core/index.ts";
import { sys, unixAddress } from "../../linux/kernel/index.ts";
import { blockingFile, type OpenFile, PolledFile, writerOf } from "./open-file.ts";

/** Prefix byte of a conmon message that carries stderr (conmon: src/utils.h, STDERR_PIPE). */
const stderrMark = 3;
/** Maximum stdin message size. conmon truncates at 32 KiB (src/config.h, CONN_SOCK_BUF_SIZE). */
const maxInputBytes = 8192;
/** Fits a conmon message: a prefix byte plus up to 8 KiB of output (src/config.h, STDIO_BUF_SIZE). */
const maxMessageBytes = 2 * maxInputBytes;
const unreadPollMs = 20;

/** A running container's stdio, via conmon's attach socket. Earlier output is not replayed. */
export class ContainerStreams {
  readonly #fd: number;
  readonly #file: OpenFile;
  #isClosed = false;
  /** The container's stdin. Ending this stream closes stdin unless it is configured to stay open. */
  readonly input: Writable;

  /**
   * Connects to conmon's attach socket. The daemon passes a clock to use polling instead of blocking a
   * thread. Throws KernelError (ENOENT or ECONNREFUSED) if the container has exited.
   */
  constructor(socketPath: string, clock?: Clock) {
    this.#fd = connectTo(socketPath, clock === undefined ? 0 : sys.SOCK_NONBLOCK);
    this.#file = clock === undefined ? blockingFile(this.#fd) : new PolledFile(this.#fd, clock);
    this.input = writerOf(this.#file, maxInputBytes, () => this.#endInput(clock ?? systemClock));
  }

  /** Describes the connection, given the `PipedPid` of the container's console. */
  pipedInput(pid: number | undefined): PipedInput | undefined {
    return pid === undefined ? undefined : { descriptor: this.#fd, isBuffered: false, pid: async () => pid };
  }

  /** Yields output until the container exits or {@link leave} is called. Can be iterated only once. */
  async *output(): AsyncGenerator<OutputChunk> {
    try {
      for (;;) {
        // A Node stream would concatenate queued messages, but each one has its own prefix byte.
        const message = Buffer.allocUnsafe(maxMessageBytes);
        const bytesRead = await this.#file.read(message).catch((error: unknown) => {
          // If the container exits with unread input, Linux reports ECONNRESET once, ahead of queued output.
          if (systemCodeOf(error) !== "ECONNRESET") throw error;
          return this.#file.read(message);
        });
        if (bytesRead === 0) return;
        yield {
          stream: message[0] === stderrMark ? "stderr" : "stdout",
          text: message.subarray(1, bytesRead),
        };
      }
    } finally {
      this.#isClosed = true;
      this.#file.close();
    }
  }

  /** Detaches from the container, which keeps running. */
  leave(): void {
    this.#shutDown(sys.SHUT_RDWR);
  }

  /** Sends EOF, and waits until conmon has read the input. It would drop the rest if the socket were reset. */
  async #endInput(clock: Clock): Promise<void> {
    this.#shutDown(sys.SHUT_WR);
    const unread = Buffer.alloc(4);
    while (!this.#isClosed) {
      sys.terminalIoctl(this.#fd, "TIOCOUTQ", unread); // also known as SIOCOUTQ
      if (unread.readInt32LE() === 0) return;
      await clock.sleep(unreadPollMs);
    }
  }

  #shutDown(how: number): void {
    try {
      if (!this.#isClosed) sys.shutdown(this.#fd, how); // the fd may have been reused
    } catch {
      // The container has exited.
    }
  }
}

/** Closes the stdin of a container with no attached client, via conmon's socket. Throws KernelError. */
export function closeStdin(socketPath: string): void {
  sys.close(connectTo(socketPath));
}

/** Resizes a container's terminal through conmon's control FIFO (conmon: src/ctrl.c). */
export function resizeTerminal(controlPath: string, columns: number, rows: number): void {
  // Opening the FIFO write-only would block forever if conmon has exited.
  writeFileSync(controlPath, `1 ${rows} ${columns}\n`, { flag: "r+" });
}

/** Connects via a directory descriptor, because Unix socket paths are limited to 107 bytes. */
function connectTo(path: string, flags = 0): number {
  using dir = sys.own(sys.open(dirname(path), sys.O_PATH));
  const fd = sys.socket(sys.AF_UNIX, sys.SOCK_SEQPACKET | flags, 0);
  try {
    sys.connect(fd, unixAddress(`/proc/self/fd/${dir.fd}/${basename(path)}`), path);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}
