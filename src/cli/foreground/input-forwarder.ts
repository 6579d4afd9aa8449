import type { Readable, Writable } from "node:stream";
import { ReadStream } from "node:tty";
import { write } from "../context.ts";
import { UsageError } from "../failures.ts";

export interface InputOptions {
  /** The keys that detach, as {@link detachSequence} returns them. They work only if `stdin` is a terminal. */
  readonly detachKeys: Uint8Array | undefined;
  /** Called when the user has typed the keys, or when the terminal is gone. */
  readonly onDetach: () => void;
  /** True if the command has a terminal. This process's terminal then passes on every key at once. */
  readonly isRaw: boolean;
}

/** Forwards standard input to an attached command until the user types the keys that detach. */
export class InputForwarder {
  readonly #stdin: Readable;
  readonly #terminal: ReadStream | undefined;
  readonly #target: Writable;
  readonly #filter: DetachFilter | undefined;
  readonly #onDetach: () => void;
  readonly #isRaw: boolean;
  #isClosed = false;

  constructor(stdin: Readable, target: Writable, { detachKeys, onDetach, isRaw }: InputOptions) {
    this.#stdin = stdin;
    this.#terminal = stdin instanceof ReadStream ? stdin : undefined;
    this.#target = target;
    this.#filter = this.#terminal && detachKeys && new DetachFilter(detachKeys);
    this.#onDetach = onDetach;
    this.#isRaw = this.#terminal !== undefined && isRaw;
    // Writes to a command that has ended fail. #onData handles that.
    target.on("error", () => {});
  }

  start(): void {
    this.#terminal?.on("error", this.#onDetach);
    if (this.#isRaw) this.#terminal?.setRawMode(true);
    this.#stdin.on("data", this.#onData);
    this.#stdin.on("end", this.#onEnd);
  }

  /** Stops, and restores the terminal. May be called without {@link start}. */
  close(): void {
    this.#isClosed = true;
    this.#stdin.off("data", this.#onData);
    this.#stdin.off("end", this.#onEnd);
    this.#stdin.pause();
    if (this.#isRaw) this.#terminal?.setRawMode(false);
    this.#terminal?.off("error", this.#onDetach);
  }

  readonly #onEnd = (): void => {
    this.#target.end();
  };

  readonly #onData = async (chunk: Uint8Array): Promise<void> => {
    const { input, isDetached } = this.#filter?.read(chunk) ?? { input: chunk, isDetached: false };
    this.#stdin.pause();
    const isWritten = await write(this.#target, input).then(
      () => true,
      () => false,
    );
    if (isDetached) this.#onDetach();
    // After the command has ended, weft still reads a terminal, so that the user can detach during a restart.
    else if ((isWritten || this.#terminal !== undefined) && !this.#isClosed) this.#stdin.resume();
  };
}

/** Returns the bytes of a key sequence such as `ctrl-p,ctrl-q` (Docker's default) or `ctrl-a,d`. Throws UsageError. */
export function detachSequence(text = "ctrl-p,ctrl-q"): Uint8Array {
  const bytes = text.split(",").map((key) => {
    const control = /^ctrl-([a-z@[\\\]^_])$/.exec(key)?.[1];
    if (control !== undefined) return control.toUpperCase().charCodeAt(0) & 0x1f;
    if (key.length === 1 && key.charCodeAt(0) < 0x80) return key.charCodeAt(0);
    throw new UsageError(
      `invalid --detach-keys ${JSON.stringify(text)}: it should be keys such as ctrl-p,ctrl-q or ctrl-a,d`,
    );
  });
  return Uint8Array.from(bytes);
}

/** Finds a key sequence in typed input, also when the sequence is spread over several chunks. */
export class DetachFilter {
  readonly #sequence: Uint8Array;
  /** Number of keys at the end of the input that match the beginning of the sequence. The filter holds them back. */
  #matched = 0;

  constructor(sequence: Uint8Array) {
    this.#sequence = sequence;
  }

  /** Returns the input for the command. `isDetached` is true if the sequence is complete. */
  read(typed: Uint8Array): { readonly input: Uint8Array; readonly isDetached: boolean } {
    const input: number[] = [];
    for (const byte of typed) {
      const held = [...this.#sequence.subarray(0, this.#matched), byte];
      this.#matched = this.#longestMatch(held);
      input.push(...held.slice(0, held.length - this.#matched));
      if (this.#matched === this.#sequence.length) return { input: Uint8Array.from(input), isDetached: true };
    }
    return { input: Uint8Array.from(input), isDetached: false };
  }

  /** Returns the length of the longest end of `held` with which the sequence begins. */
  #longestMatch(held: readonly number[]): number {
    for (let length = Math.min(held.length, this.#sequence.length); length > 0; length--) {
      const end = held.slice(held.length - length);
      if (end.every((byte, at) => byte === this.#sequence[at])) return length;
    }
    return 0;
  }
}
