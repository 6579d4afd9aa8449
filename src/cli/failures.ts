import os from "node:os";
import { isWeftError, messageOf } from "../core/index.ts";

/** The command line is wrong, and the command did nothing. The exit status is 2, or 125 for `run` and `exec`. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** Ends weft with the exit status `status`. weft prints the message unless it is empty. */
export class ExitError extends Error {
  override readonly name = "ExitError";
  readonly status: number;

  constructor(status: number, message = "", init: { readonly cause?: unknown } = {}) {
    super(message, init.cause === undefined ? undefined : { cause: init.cause });
    this.status = status;
  }
}

/** Returns an error's message on one line. */
export function lineOf(error: unknown): string {
  const line = messageOf(error)
    .trim()
    .replace(/\s*\n\s*/g, "; ");
  if (isWeftError(error) || error instanceof UsageError || error instanceof ExitError) return line;
  const native = /^Cannot find .*\b(koffi|lmdb)\b/i.exec(line)?.[1]?.toLowerCase();
  if (native !== undefined)
    return `this command needs the package ${native}, which is not installed: this weft can only talk to daemons; on Linux, install it again with its optional dependencies`;
  // Other errors are unexpected. Their class helps in a bug report.
  return error instanceof Error && error.name !== "Error" ? `${error.name}: ${line}` : line;
}

/** Returns the exit status that a shell reports for a program that `signal` ended. */
export function signalStatus(signal: NodeJS.Signals): number {
  return 128 + os.constants.signals[signal];
}
