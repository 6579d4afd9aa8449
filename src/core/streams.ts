import type { Socket } from "node:net";
import { type Duplex, PassThrough, type Readable, type Writable } from "node:stream";

/** A piece of a process's output. */
export interface OutputPiece {
  readonly stream: "stdout" | "stderr";
  readonly text: Uint8Array;
}

/** The size of a terminal in characters. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** A process in a container, as the client that is connected to it sees it. */
export interface AttachedProcess {
  /** Its standard input. */
  readonly input: Writable;
  /** Yields its output until it has ended. Has to be iterated, and only once. */
  output(): AsyncIterable<OutputPiece>;
  /** Resolves with the exit status, or with null if that is unknown. Rejects if the process cannot start. */
  exitStatus(): Promise<number | null>;
  /** Only for a process with a terminal. */
  resize(size: TerminalSize): Promise<void> | void;
  kill(signal: NodeJS.Signals): Promise<void> | void;
  /** Disconnects. A container's command goes on, and a program that the client has added ends. Can be called at any time. */
  leave(): Promise<void> | void;
}

/** Yields the pieces of two streams as they come. If the reader stops early, the rest is dropped, so that the writer can end. */
export function mergedOutput(stdout: Readable, stderr: Readable): AsyncIterable<OutputPiece> {
  const pieces = new PassThrough({ objectMode: true, highWaterMark: 1 });
  const copy = async (stream: OutputPiece["stream"], source: Readable) => {
    for await (const text of source)
      if (!pieces.destroyed && !pieces.write({ stream, text })) await drained(pieces);
  };
  Promise.all([copy("stdout", stdout), copy("stderr", stderr)]).then(
    () => pieces.end(),
    (error) => pieces.destroy(error),
  );
  return pieces;
}

/** Resolves when a stream takes data again, or has closed. */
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
 * Copies a stream, no faster than `target` takes it. Ends `target` only if `source` has ended in order. A stream of HTTP/2 also emits
 * `end` when its connection breaks, and the reader must not take half of its input for all.
 */
export function copyStream(source: Readable, target: Writable): void {
  const end = () => void (source.destroyed || target.end());
  if (source.readableEnded) end();
  else source.once("end", end).pipe(target, { end: false });
}

/** Copies between two connections. Each direction can end by itself. Calls `onBreak` if a connection closes before both have ended. */
export function splice(one: Duplex, other: Duplex, onBreak: () => void): void {
  for (const [source, target] of [
    [one, other],
    [other, one],
  ] as const) {
    source.on("error", () => {}); // `close` follows
    source.once("close", () => {
      // A stream of HTTP/2 that breaks ends its own output. So only the target can tell whether it has sent all.
      if (!target.readableEnded || !target.writableEnded || !source.writableFinished) onBreak();
    });
    copyStream(source, target);
  }
  if (one.destroyed || other.destroyed) onBreak();
}

/** Closes a TCP connection with a reset, which tells the other end that data may be missing. */
export function resetSocket(socket: Socket): void {
  if (socket.destroyed || socket.writableEnded)
    socket.destroy(); // Node would keep the descriptor if a reset follows the end
  else socket.resetAndDestroy();
}
