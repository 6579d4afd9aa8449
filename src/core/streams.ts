import type { Socket } from "node:net";
import { type Duplex, PassThrough, type Readable, type Writable } from "node:stream";

export interface OutputChunk {
  readonly stream: "stdout" | "stderr";
  readonly text: Uint8Array;
}

/** The size of a terminal in characters. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** The connection to a local process that sees EOF when the connection closes. */
export interface PipedInput {
  readonly descriptor: number | Duplex;
  /** Whether a disconnect can still lose input after the stream has finished. */
  readonly isBuffered: boolean;
  /** Resolves with the host PID of the process or its parent, or undefined if it has exited. */
  pid(): Promise<number | undefined>;
}

/** A client's handle to a process in a container. */
export interface AttachedProcess {
  /** The process's stdin. */
  readonly input: Writable;
  /** Set if the process needs `guardInput`. @internal */
  readonly pipedInput?: PipedInput | undefined;
  /** Yields output until the process exits. Must be consumed exactly once. */
  output(): AsyncIterable<OutputChunk>;
  /** Resolves with the exit code, or null if unknown. Rejects if the process cannot start. */
  exitStatus(): Promise<number | null>;
  /** Only applies to a process with a TTY. */
  resize(size: TerminalSize): Promise<void> | void;
  kill(signal: NodeJS.Signals): Promise<void> | void;
  /** Detaches. An exec process is stopped, as is any whose piped input is cut off. Always safe to call. */
  detach(): Promise<void> | void;
}

/** Merges stdout and stderr. If the reader stops early, the rest is discarded so writers can exit. */
export function mergedOutput(stdout: Readable, stderr: Readable): AsyncIterable<OutputChunk> {
  const chunks = new PassThrough({ objectMode: true, highWaterMark: 1 });
  const copy = async (stream: OutputChunk["stream"], source: Readable) => {
    for await (const text of source)
      if (!chunks.destroyed && !chunks.write({ stream, text })) await drained(chunks);
  };
  Promise.all([copy("stdout", stdout), copy("stderr", stderr)]).then(
    () => chunks.end(),
    (error) => chunks.destroy(error),
  );
  return chunks;
}

/** Reads a whole stream as UTF-8. Throws if it is larger than `maxBytes`. */
export async function readText(stream: AsyncIterable<Uint8Array>, maxBytes: number): Promise<string> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of stream) {
    size += chunk.length;
    if (size > maxBytes) throw new Error(`the message is larger than ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** Resolves when the stream drains or closes. */
export function drained(stream: Writable): Promise<void> {
  return new Promise((resolve) => {
    const settle = () => {
      stream.off("drain", settle).off("close", settle);
      resolve();
    };
    if (stream.destroyed) resolve();
    else stream.on("drain", settle).on("close", settle);
  });
}

/**
 * Pipes a stream with backpressure, ending `target` only if `source` ended cleanly. An HTTP/2 stream also
 * emits `end` when its connection drops or its peer resets it, even with NO_ERROR, and the reader must not mistake
 * truncated input for complete input.
 */
export function copyStream(source: Readable, target: Writable): void {
  const isCutOff = () => source.destroyed || ("aborted" in source && source.aborted === true);
  const end = () => void (isCutOff() || target.end());
  if (source.readableEnded) end();
  else source.once("end", end).pipe(target, { end: false });
}

/** Proxies between two connections, allowing half-close. Calls `onBreak` if either closes early. */
export function splice(one: Duplex, other: Duplex, onBreak: () => void): void {
  for (const [source, target] of [
    [one, other],
    [other, one],
  ] as const) {
    source.on("error", () => {}); // `close` follows
    source.once("close", () => {
      // An aborted HTTP/2 stream looks as if it ended normally, so check the other connection too.
      if (!target.readableEnded || !target.writableEnded || !source.writableFinished) onBreak();
    });
    copyStream(source, target);
  }
  if (one.destroyed || other.destroyed) onBreak();
}

/** Closes a TCP connection with RST, signaling to the peer that data may have been lost. */
export function resetSocket(socket: Socket): void {
  if (socket.destroyed || socket.writableEnded)
    socket.destroy(); // Node leaks the fd if a reset follows end()
  else socket.resetAndDestroy();
}
