import os from "node:os";
import { isWeftError, messageOf, systemCodeOf } from "../../core/index.ts";

/** Invalid command-line usage; nothing was changed. Exits with code 2, or 125 for `run` and `exec`. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** Makes the CLI exit with code `status`, printing the message unless it is empty. */
export class ExitError extends Error {
  override readonly name = "ExitError";
  readonly status: number;

  constructor(status: number, message = "", init: { readonly cause?: unknown } = {}) {
    super(message, init.cause === undefined ? undefined : { cause: init.cause });
    this.status = status;
  }
}

/** Returns an error's message on one line. */
export function errorLine(error: unknown): string {
  const line = messageOf(error)
    .trim()
    .replace(/\s*\n\s*/g, "; ");
  if (isWeftError(error) || error instanceof UsageError || error instanceof ExitError) return line;
  // Everything but the native modules is bundled. npm omits those with --omit=optional.
  const code = systemCodeOf(error);
  if (code === "MODULE_NOT_FOUND" || code === "ERR_MODULE_NOT_FOUND")
    return `this command requires a module that is not installed. Run it on a Linux host that has the full installation, including npm's optional dependencies: ${line}`;
  // Other errors are unexpected, so include the class name for bug reports.
  return error instanceof Error && error.name !== "Error" ? `${error.name}: ${line}` : line;
}

/** Returns the shell-style exit code for a process killed by `signal`. */
export function signalExitCode(signal: NodeJS.Signals): number {
  return 128 + (signal === "SIGPIPE" ? 13 : os.constants.signals[signal]); // Windows doesn't define SIGPIPE
}
