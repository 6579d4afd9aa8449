import type { Readable, Writable } from "node:stream";
import { ReadStream } from "node:tty";
import { write } from "../framework/context.ts";
import { UsageError } from "../messages/failures.ts";

export interface InputOptions {
  /** The detach key sequence from {@link detachSequence}. Only used if `stdin` is a terminal. */
  readonly detachKeys: Uint8Array | undefined;
  /** Called when the user types the detach keys or the terminal hangs up. */
  readonly onDetach: () => void;
  /** Called at the end of stdin, to end the process's input. */
  readonly onEnd: () => void;
  /** Puts the local terminal in raw mode. Set when the container has a TTY. */
  readonly isRaw: boolean;
}

/**
 * Forwards stdin to an attached process until the user types the detach keys. Returns a function that stops
 * forwarding and restores the terminal mode.
 */
export function forwardInput(stdin: Readable, target: Writable, options: InputOptions): () => void {
  const { detachKeys, onDetach, onEnd, isRaw } = options;
  const terminal = stdin instanceof ReadStream ? stdin : undefined;
  const filter = terminal && detachKeys && new DetachFilter(detachKeys);
  let isStopped = false;
  const onData = async (chunk: Uint8Array) => {
    const { input, isDetached } = filter?.read(chunk) ?? { input: chunk, isDetached: false };
    stdin.pause();
    const isWritten = await write(target, input).then(
      () => true,
      () => false,
    );
    if (isDetached) onDetach();
    // Keep reading a terminal after the process exits, so that the user can detach during a restart.
    else if ((isWritten || terminal !== undefined) && !isStopped) stdin.resume();
  };

  // Writes fail once the process exits. onData handles that.
  target.on("error", () => {});
  terminal?.on("error", onDetach);
  if (isRaw) terminal?.setRawMode(true);
  stdin.on("data", onData).on("end", onEnd);

  return () => {
    isStopped = true;
    stdin.off("data", onData).off("end", onEnd);
    stdin.pause();
    if (isRaw) terminal?.setRawMode(false);
    terminal?.off("error", onDetach);
  };
}

/** Parses a key sequence such as `ctrl-p,ctrl-q` (Docker's default) into bytes. Throws UsageError. */
export function detachSequence(text = "ctrl-p,ctrl-q"): Uint8Array {
  const bytes = text.split(",").map((key) => {
    const control = /^ctrl-([a-z@[\\\]^_])$/.exec(key)?.[1];
    if (control !== undefined) return control.toUpperCase().charCodeAt(0) & 0x1f;
    if (key.length === 1 && key.charCodeAt(0) < 0x80) return key.charCodeAt(0);
    throw new UsageError(
      `invalid --detach-keys ${JSON.stringify(text)}: expected a key sequence such as ctrl-p,ctrl-q or ctrl-a,d`,
    );
  });
  return Uint8Array.from(bytes);
}

/** Detects the detach sequence in terminal input, even when it spans several chunks. */
export class DetachFilter {
  readonly #sequence: Uint8Array;
  /** Length of the partial match so far. These bytes are withheld until the match fails or completes. */
  #matched = 0;

  constructor(sequence: Uint8Array) {
    this.#sequence = sequence;
  }

  /** Returns the bytes to forward, and whether the detach sequence was completed. */
  read(typed: Uint8Array): { readonly input: Uint8Array; readonly isDetached: boolean } {
    const input: number[] = [];
    for (const byte of typed) {
      const pending = [...this.#sequence.subarray(0, this.#matched), byte];
      this.#matched = this.#maxMatch(pending);
      input.push(...pending.slice(0, pending.length - this.#matched));
      if (this.#matched === this.#sequence.length) return { input: Uint8Array.from(input), isDetached: true };
    }
    return { input: Uint8Array.from(input), isDetached: false };
  }

  /** Returns the length of the longest suffix of `pending` that is a prefix of the sequence. */
  #maxMatch(pending: readonly number[]): number {
    for (let length = Math.min(pending.length, this.#sequence.length); length > 0; length--) {
      const end = pending.slice(pending.length - length);
      if (end.every((byte, at) => byte === this.#sequence[at])) return length;
    }
    return 0;
  }
}
