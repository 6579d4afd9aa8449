import { type ErrorCode, type ErrorKind, errorCatalog } from "./error-catalog.ts";

export interface ErrorInit {
  readonly cause?: unknown;
  /** Machine-readable values from the message, such as a name, address or errno. */
  readonly details?: Readonly<Record<string, unknown>>;
}

/**
 * The error type thrown by weft. `kind` is a category that maps to an HTTP status. `code` is stable and
 * documented in docs/reference/errors.md. The message says which value was wrong and why.
 */
export class WeftError extends Error {
  readonly code: ErrorCode;
  readonly kind: ErrorKind;
  readonly details: Readonly<Record<string, unknown>>;

  constructor(code: ErrorCode, message: string, init: ErrorInit = {}) {
    super(message, init.cause === undefined ? undefined : { cause: init.cause });
    this.name = "WeftError";
    this.code = code;
    this.kind = errorCatalog[code].kind;
    this.details = init.details ?? {};
  }
}

/**
 * Whether `error` is a WeftError, optionally with the given code. Uses duck typing instead of instanceof,
 * because each bundle has its own copy of the class.
 */
export function isWeftError(error: unknown, code?: ErrorCode): error is WeftError {
  if (!(error instanceof Error && "kind" in error && "details" in error && "code" in error)) return false;
  return code === undefined || error.code === code;
}

/**
 * Returns the `docker run` exit code for a start failure: 127 if the command was not found, 126 if it is not
 * executable, and 125 otherwise.
 */
export function startFailureCode(error: unknown): 125 | 126 | 127 {
  if (isWeftError(error, "COMMAND_NOT_FOUND")) return 127;
  return isWeftError(error, "COMMAND_NOT_EXECUTABLE") ? 126 : 125;
}

/**
 * Derives a start failure's exit code from the OCI runtime's JSON log. Returns undefined if no error was logged.
 */
export function startFailureIn(log: string): 125 | 126 | 127 | undefined {
  if (!/"level": ?"error"/.test(log)) return undefined;
  if (/executable file .*not found|exec: .*no such file/.test(log)) return 127;
  if (/the path `.* is not (executable|a regular file)/.test(log)) return 126;
  return /permission denied|exec format error|is a directory|open executable/i.test(log) ? 126 : 125;
}

/** Returns the message of anything that was thrown. */
export function messageOf(error: unknown): string {
  // Node throws an AggregateError with no message when connecting fails on all of a host's addresses.
  if (error instanceof AggregateError && error.message === "") return error.errors.map(messageOf).join("; ");
  if (error instanceof SuppressedError) return asWeftError(error).message;
  return error instanceof Error ? error.message : String(error);
}

/**
 * Returns `error` if it is a WeftError, and otherwise wraps it in an INTERNAL error. If a `using` block and its
 * cleanup both failed, returns a TEARDOWN error that lists both failures.
 */
export function asWeftError(error: unknown): WeftError {
  if (error instanceof SuppressedError) {
    const message = `${messageOf(error.suppressed)}; cleanup also failed: ${messageOf(error.error)}`;
    return new WeftError("TEARDOWN", message, { cause: new AggregateError([error.suppressed, error.error]) });
  }
  return isWeftError(error) ? error : new WeftError("INTERNAL", messageOf(error), { cause: error });
}

/**
 * Runs every teardown step, even if some fail. A single error is rethrown as is; multiple errors are combined
 * into a TEARDOWN error prefixed with `what`.
 */
export async function runAll(what: string, steps: readonly (() => unknown)[]): Promise<void> {
  const errors: unknown[] = [];
  for (const step of steps) {
    try {
      await step();
    } catch (error) {
      errors.push(error);
    }
  }
  throwAll(what, errors);
}

/** Like {@link runAll}, for steps that are already running concurrently. */
export async function settleAll(what: string, steps: readonly Promise<unknown>[]): Promise<void> {
  const failures = (await Promise.allSettled(steps)).filter((result) => result.status === "rejected");
  const errors = failures.map(({ reason }) => reason);
  throwAll(what, errors);
}

/**
 * Rethrows a single error, or combines several into one TEARDOWN error without duplicates. Does nothing if
 * `errors` is empty.
 */
export function throwAll(what: string, errors: readonly unknown[]): void {
  if (errors.length === 0) return;
  if (errors.length === 1) throw errors[0];
  throw new WeftError("TEARDOWN", `${what}: ${[...new Set(errors.map(messageOf))].join("; ")}`, {
    cause: new AggregateError(errors),
  });
}

/** Runs `work` and prefixes any WeftError with the object's kind and name, like `network front: `. */
export function withErrorContext<T>(kind: string, name: string, work: () => T): T {
  try {
    return work();
  } catch (cause) {
    throw isWeftError(cause)
      ? new WeftError(cause.code, `${kind} ${name}: ${cause.message}`, {
          cause,
          details: { ...cause.details, part: `${kind} ${name}` },
        })
      : cause;
  }
}

/** Whether `execFile` failed because its `timeout` expired. */
export function isExecTimeout(error: unknown): boolean {
  return error instanceof Error && "killed" in error && error.killed === true;
}

/** Returns the `code` of a Node.js error, such as "ENOENT". */
export function systemCodeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}

/** Whether a failed system call means that a disk or a quota is full. */
export function isOutOfSpace(error: unknown): boolean {
  if (isWeftError(error, "KERNEL")) {
    const { errno, object } = error.details;
    // For anything but a file, such as a namespace or a set, ENOSPC refers to a kernel limit.
    return (errno === "ENOSPC" || errno === "EDQUOT") && String(object).startsWith("/");
  }
  // Older versions of libuv have no name for EDQUOT (include/uapi/asm-generic/errno.h).
  const isQuota = error instanceof Error && "errno" in error && error.errno === -122;
  return isQuota || systemCodeOf(error) === "ENOSPC";
}

/** Returns undefined if `work` throws a WeftError with the given code, and rethrows other errors. */
export function unlessError<T>(code: ErrorCode, work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (isWeftError(error, code)) return undefined;
    throw error;
  }
}
