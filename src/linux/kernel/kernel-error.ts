import os from "node:os";
import { WeftError } from "../../core/index.ts";

// Node also lists EWOULDBLOCK and ENOTSUP, which are aliases for EAGAIN and EOPNOTSUPP.
const aliases = new Set(["EWOULDBLOCK", "ENOTSUP"]);
const errnoNumbers: Readonly<Record<string, number>> = os.constants.errno;
const errnoNames = new Map<number, string>(
  Object.entries(errnoNumbers)
    .filter(([name]) => !aliases.has(name))
    .map(([name, number]) => [number, name]),
);
// Errno values missing from Node's table (include/uapi/asm-generic/errno.h).
for (const [name, number] of [
  ["EBADE", 52],
  ["ENOPKG", 65],
  ["EUCLEAN", 117],
  ["EREMCHG", 78],
] as const) {
  errnoNames.set(number, name);
}

/** Returns the name of an errno, such as `EEXIST`, or `errno 200` for an unknown number. */
export function errnoName(errno: number): string {
  return errnoNames.get(errno) ?? `errno ${errno}`;
}

/** Hints for errors caused by resource limits rather than by the request itself. */
const hints = new Map([
  ["EMFILE", "too many open files in this process. Raise LimitNOFILE= in its systemd unit, or ulimit -n"],
  ["ENFILE", "too many open files on this host. Raise the fs.file-max sysctl"],
]);

/** Details of a request that the kernel rejected. */
export interface KernelErrorInit {
  /** Always positive. */
  readonly errno: number;
  /** The system call or netlink request, such as `RTM_NEWLINK`. */
  readonly call: string;
  /** The link, address, file or rule that the request targeted. */
  readonly object: string;
  /** Why weft itself rejected the object, such as `not a network namespace`. */
  readonly reason?: string;
  /** The kernel's extended error message (NLMSGERR_ATTR_MSG), if any. */
  readonly words?: string | undefined;
  /** Byte offset of the invalid attribute in the request (NLMSGERR_ATTR_OFFS). */
  readonly offset?: number | undefined;
}

/**
 * A failed system call or netlink request. The message includes the call, its target, the errno and any
 * extended error message from the kernel.
 */
export class KernelError extends WeftError {
  readonly errno: number;
  /** Symbolic errno name, for comparisons such as `error.errnoName === "EEXIST"`. */
  readonly errnoName: string;
  readonly call: string;

  constructor(init: KernelErrorInit) {
    const name = errnoName(init.errno);
    const { call, object, reason, words, offset } = init;
    const subject = reason === undefined ? object : `${object}, which is ${reason}`;
    const explanation = words ?? hints.get(name);
    super("KERNEL", `${call} ${subject}: ${name}${explanation === undefined ? "" : ` (${explanation})`}`, {
      details: { errno: name, call, object, words, offset, ...(reason && { reason }) },
    });
    this.name = "KernelError";
    this.errno = init.errno;
    this.errnoName = name;
    this.call = init.call;
  }
}

/**
 * Whether `error` is a KernelError with one of the given errno names, or any KernelError if none are given.
 * Also accepts the aliases EWOULDBLOCK and ENOTSUP.
 */
export function isKernelError(error: unknown, ...names: readonly string[]): error is KernelError {
  if (!(error instanceof KernelError)) return false;
  return (
    names.length === 0 || names.some((name) => name === error.errnoName || errnoNumbers[name] === error.errno)
  );
}

/** Returns undefined if `work` fails with one of the given errno names, and rethrows other errors. */
export function unlessErrno<T>(names: readonly [string, ...string[]], work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (isKernelError(error, ...names)) return undefined;
    throw error;
  }
}

/** Whether a change failed with EADDRINUSE. Also checks `cause`, in case the rollback failed too. */
export function isPortTaken(error: unknown): boolean {
  return (
    isKernelError(error, "EADDRINUSE") || (error instanceof Error && isKernelError(error.cause, "EADDRINUSE"))
  );
}

/** Converts a file system error to a KernelError. Other errors are returned unchanged. */
export function asKernelError(error: unknown, call: string, object: string): unknown {
  if (error instanceof KernelError) return error;
  const errno = error instanceof Error && "errno" in error ? error.errno : undefined;
  return typeof errno === "number" ? new KernelError({ errno: Math.abs(errno), call, object }) : error;
}
