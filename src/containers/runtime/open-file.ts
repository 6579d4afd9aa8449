// Raw descriptor I/O for cases that Node streams cannot handle. conmon's socket needs message boundaries
// preserved, and writing to a PTY master through a Node stream blocks the whole process.
import { closeSync, read, readSync, write, writeSync } from "node:fs";
import { Writable } from "node:stream";
import { promisify } from "node:util";
import { type Clock, systemCodeOf } from "../../core/index.ts";

/** An open descriptor. `read` and `write` wait until ready, then return a byte count or throw. */
export interface OpenFile {
  read(buffer: Buffer): Promise<number>;
  write(bytes: Buffer): Promise<number>;
  close(): void;
}

/**
 * Uses blocking I/O on Node's thread pool. The daemon must not call this, because the pool has only four
 * threads.
 */
export function blockingFile(fd: number): OpenFile {
  let isClosed = false;
  const openFd = () => {
    if (isClosed) throw new Error("the file is closed"); // the fd may have been reused
    return fd;
  };
  return {
    read: async (buffer) => (await promisify(read)(openFd(), buffer, 0, buffer.length, null)).bytesRead,
    write: async (bytes) => (await promisify(write)(openFd(), bytes)).bytesWritten,
    close() {
      if (!isClosed) closeSync(fd);
      isClosed = true;
    },
  };
}

/** Maximum polling interval of a {@link PolledFile}, short enough to be imperceptible. */
const maxPauseMs = 32;

/** Polls a descriptor with exponential backoff. The descriptor must have O_NONBLOCK set. */
export class PolledFile implements OpenFile {
  readonly #fd: number;
  readonly #clock: Pick<Clock, "sleep">;
  #isClosed = false;
  /** Aborted after each write to wake the polling reader, so that terminal echo isn't delayed. */
  #written = new AbortController();

  constructor(fd: number, clock: Pick<Clock, "sleep">) {
    this.#fd = fd;
    this.#clock = clock;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Once `isDone` is true, returns 0 instead of waiting for more data. */
  read(buffer: Buffer, isDone?: () => boolean): Promise<number> {
    return this.#whenReady(() => readSync(this.#fd, buffer), isDone);
  }

  async write(bytes: Buffer): Promise<number> {
    const count = await this.#whenReady(() => writeSync(this.#fd, bytes));
    this.#written.abort();
    return count;
  }

  close(): void {
    if (!this.#isClosed) closeSync(this.#fd);
    this.#isClosed = true;
  }

  async #whenReady(call: () => number, isDone?: () => boolean): Promise<number> {
    for (let pauseMs = 1; ;) {
      if (this.#isClosed) throw new Error("the file is closed"); // the fd may have been reused
      try {
        return call();
      } catch (error) {
        if (systemCodeOf(error) !== "EAGAIN") throw error;
      }
      if (isDone?.()) return 0;
      if (this.#written.signal.aborted) this.#written = new AbortController();
      pauseMs = await this.#clock.sleep(pauseMs, this.#written.signal).then(
        () => Math.min(2 * pauseMs, maxPauseMs),
        () => 1,
      );
    }
  }
}

/** Returns a stream that writes in chunks of up to `maxBytes` and calls `onEnd` when finished. */
export function writerOf(
  file: Pick<OpenFile, "write">,
  maxBytes: number,
  onEnd: () => Promise<void>,
): Writable {
  const writeAll = async (chunk: Buffer) => {
    for (let at = 0; at < chunk.length;) at += await file.write(chunk.subarray(at, at + maxBytes));
  };
  return new Writable({
    write: (chunk: Buffer, _encoding, done) => void writeAll(chunk).then(() => done(), done),
    final: (done) => void onEnd().then(() => done(), done),
  });
}
