import { type ErrorCode, type ErrorKind, errorCatalogue } from "./error-catalogue.ts";

/** Optional parts of a {@link WeftError}. */
export interface ErrorInit {
  /** The error that caused this one. */
  readonly cause?: unknown;
  /** Values from the message for programs, such as a name, an address or an errno. */
  readonly details?: Readonly<Record<string, unknown>>;
}

/**
 * The error class of weft. `kind` says who caused the error and maps to an HTTP status. `code` is stable, and
 * docs/reference/errors.md lists all codes. The message says which value was wrong, and why.
 */
export class WeftError extends Error {
  readonly code: ErrorCode;
  readonly kind: ErrorKind;
  readonly details: Readonly<Record<string, unknown>>;

  constructor(code: ErrorCode, message: string, init: ErrorInit = {}) {
    super(message, init.cause === undefined ? undefined : { cause: init.cause });
    this.name = "WeftError";
    this.code = code;
    this.kind = errorCatalogue[code].kind;
    this.details = init.details ?? {};
  }
}

/**
 * Whether `error` is a WeftError, and has the code `code` if one is given. Each of the bundled files has its own copy of
 * the class, so this function goes by the error's members.
 */
export function isWeftError(error: unknown, code?: ErrorCode): error is WeftError {
  if (!(error instanceof Error && "kind" in error && "details" in error && "code" in error)) return false;
  return code === undefined || error.code === code;
}

/**
 * Returns the exit status of `docker run` for a command that could not be started: 127 if it was not found, 126 if it
 * cannot be executed, 125 for any other reason.
 */
export function startFailureNumber(error: unknown): 125 | 126 | 127 {
  if (isWeftError(error, "COMMAND_NOT_FOUND")) return 127;
  return isWeftError(error, "COMMAND_NOT_EXECUTABLE") ? 126 : 125;
}

/** Returns the same for a program that an OCI runtime could not start in a container, by the runtime's log. Undefined if it has started. */
export function startFailureIn(log: string): 125 | 126 | 127 | undefined {
  if (!/level=error/.test(log)) return undefined;
  if (/executable file .*not found|exec: .*no such file/.test(log)) return 127;
  return /permission denied|exec format error|is a directory/i.test(log) ? 126 : 125;
}

/** Returns the message of anything that was thrown. */
export function messageOf(error: unknown): string {
  // Node throws such an error when it could connect to none of a host's addresses.
  if (error instanceof AggregateError && error.message === "") return error.errors.map(messageOf).join("; ");
  return error instanceof Error ? error.message : String(error);
}

/**
 * Runs all steps of a teardown, even if some fail, and then throws their errors: a single error as it is, several as
 * one TEARDOWN error. `what` begins the message of the latter.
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

/**
 * Throws a single error as it is, and several as one TEARDOWN error. Equal messages appear only once in it. Does
 * nothing if there are no errors.
 */
export function throwAll(what: string, errors: readonly unknown[]): void {
  if (errors.length === 0) return;
  if (errors.length === 1) throw errors[0];
  throw new WeftError("TEARDOWN", `${what}: ${[...new Set(errors.map(messageOf))].join("; ")}`, {
    cause: new AggregateError(errors),
  });
}

/** Runs `work` for one of many objects, such as a network of a stack. Its errors get the object's kind and name. */
export function namingPart<T>(kind: string, name: string, work: () => T): T {
  try {
    return work();
  } catch (cause) {
    throw isWeftError(cause)
      ? new WeftError(cause.code, `${kind} ${name}: ${cause.message}`, { cause, details: cause.details })
      : cause;
  }
}
