// Node has no stream for conmon's socket, which keeps the borders of messages. Its stream for the master of a terminal blocks the
// whole process in a write. So weft reads and writes these descriptors by itself.
import { closeSync, read, readSync, write, writeSync } from "node:fs";
import { Writable } from "node:stream";
import { promisify } from "node:util";
import type { Clock } from "../core/index.ts";

/** A descriptor. `read` and `write` wait until they can do something, return the number of bytes, and throw Node's errors. */
export interface OpenFile {
  read(buffer: Buffer): Promise<number>;
  write(bytes: Buffer): Promise<number>;
  close(): void;
}

/** Returns a file whose calls wait in a thread. Node has only four such threads, so a daemon must not use it. */
export function blockingFile(fd: number): OpenFile {
  let isClosed = false;
  const openFd = () => {
    if (isClosed) throw new Error("the file is closed"); // another file may have its number now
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

/** The longest pause between two attempts of a {@link PolledFile}, in ms. Nobody notices output that is so late. */
const longestPauseMs = 32;

/** A descriptor with O_NONBLOCK. While it is not ready, each pause is twice as long as the last. */
export class PolledFile implements OpenFile {
  readonly #fd: number;
  readonly #clock: Pick<Clock, "sleep">;
  #isClosed = false;
  /** Fires after a write, because a key's echo follows at once. */
  #written = new AbortController();

  constructor(fd: number, clock: Pick<Clock, "sleep">) {
    this.#fd = fd;
    this.#clock = clock;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  read(buffer: Buffer): Promise<number> {
    return this.#whenReady(() => readSync(this.#fd, buffer));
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

  async #whenReady(call: () => number): Promise<number> {
    for (let pauseMs = 1; ; ) {
      if (this.#isClosed) throw new Error("the file is closed"); // another file may have its number now
      try {
        return call();
      } catch (error) {
        if (!(error instanceof Error && "code" in error && error.code === "EAGAIN")) throw error;
      }
      if (this.#written.signal.aborted) this.#written = new AbortController();
      pauseMs = await this.#clock.sleep(pauseMs, this.#written.signal).then(
        () => Math.min(2 * pauseMs, longestPauseMs),
        () => 1,
      );
    }
  }
}

/** Returns a stream that writes to a file, at most `mostBytes` at once. It calls `onEnd` after its last write. */
export function writerOf(file: OpenFile, mostBytes: number, onEnd: () => void): Writable {
  const writeAll = async (chunk: Buffer) => {
    for (let at = 0; at < chunk.length; ) at += await file.write(chunk.subarray(at, at + mostBytes));
  };
  return new Writable({
    write: (chunk: Buffer, _encoding, done) => void writeAll(chunk).then(() => done(), done),
    final: (done) => {
      onEnd();
      done();
    },
  });
}
