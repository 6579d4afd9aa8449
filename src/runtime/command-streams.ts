import { writeFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import type { Writable } from "node:stream";
import type { Clock, OutputPiece } from "../core/index.ts";
import { sys } from "../kernel/index.ts";
import { blockingFile, type OpenFile, PolledFile, writerOf } from "./open-file.ts";

/** First byte of a conmon message that carries error output (conmon: src/utils.h, STDERR_PIPE). */
const stderrMark = 3;
/** Bytes per message to conmon, which cuts messages of more than 32 KiB (conmon: src/config.h, CONN_SOCK_BUF_SIZE). */
const longestInput = 8192;
/** Room for a message from conmon: up to 8 KiB of output (src/config.h, STDIO_BUF_SIZE) after the first byte. */
const longestMessage = 2 * longestInput;

/** The input and output of a running command, through the socket of its monitor. Earlier output is not delivered. */
export class CommandStreams {
  readonly #fd: number;
  readonly #file: OpenFile;
  #isClosed = false;
  /** The command's standard input. Ending this stream ends the input, unless the container keeps it open. */
  readonly input: Writable;

  /**
   * Connects to a monitor's socket. A daemon gives its clock, so that no thread waits for the command. Throws KernelError with ENOENT
   * or ECONNREFUSED when the command has ended.
   */
  constructor(socketPath: string, clock?: Clock) {
    this.#fd = connectTo(socketPath, clock === undefined ? 0 : sys.SOCK_NONBLOCK);
    this.#file = clock === undefined ? blockingFile(this.#fd) : new PolledFile(this.#fd, clock);
    this.input = writerOf(this.#file, longestInput, () => this.#shutDown(sys.SHUT_WR));
  }

  /** Yields the command's output until the command ends or {@link leave} is called. Can be iterated only once. */
  async *output(): AsyncGenerator<OutputPiece> {
    try {
      for (;;) {
        // A Node stream would join waiting messages, but each message has its own first byte.
        const message = Buffer.allocUnsafe(longestMessage);
        const bytesRead = await this.#file.read(message);
        if (bytesRead === 0) return;
        yield {
          stream: message[0] === stderrMark ? "stderr" : "stdout",
          text: message.subarray(1, bytesRead),
        };
      }
    } catch (error) {
      // ECONNRESET: the command has ended.
      if (!(error instanceof Error && "code" in error && error.code === "ECONNRESET")) throw error;
    } finally {
      this.#isClosed = true;
      this.#file.close();
    }
  }

  /** Closes the connection. The command continues to run. */
  leave(): void {
    this.#shutDown(sys.SHUT_RDWR);
  }

  #shutDown(how: number): void {
    try {
      if (!this.#isClosed) sys.shutdown(this.#fd, how); // another file may have the number now
    } catch {
      // The command has ended.
    }
  }
}

/** Ends the input of a command that has no client, through its monitor's socket. Throws KernelError. */
export function endInput(socketPath: string): void {
  sys.close(connectTo(socketPath));
}

/** Sets the size of a command's terminal in characters, through its monitor's control FIFO (conmon: src/ctrl.c). */
export function resizeTerminal(controlPath: string, columns: number, rows: number): void {
  // Opened only for writing, the FIFO would block for ever once the monitor has ended.
  writeFileSync(controlPath, `1 ${rows} ${columns}\n`, { flag: "r+" });
}

/** Connects through a descriptor of the folder, because a socket address has room for only 107 bytes of path. */
function connectTo(path: string, flags = 0): number {
  const folder = sys.open(dirname(path), sys.O_PATH);
  const fd = sys.socket(sys.AF_UNIX, sys.SOCK_SEQPACKET | flags, 0);
  try {
    const address = Buffer.alloc(110); // struct sockaddr_un
    address.writeUInt16LE(sys.AF_UNIX, 0);
    address.write(`/proc/self/fd/${folder}/${basename(path)}`, 2);
    sys.connect(fd, address, path);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  } finally {
    sys.close(folder);
  }
}
