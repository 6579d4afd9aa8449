import os from "node:os";
import { WeftError } from "../core/index.ts";

// Node also lists EWOULDBLOCK and ENOTSUP, which have the same numbers as EAGAIN and EOPNOTSUPP.
const secondNames = new Set(["EWOULDBLOCK", "ENOTSUP"]);
const errnoNumbers: Readonly<Record<string, number>> = os.constants.errno;
const errnoNames = new Map<number, string>(
  Object.entries(errnoNumbers)
    .filter(([name]) => !secondNames.has(name))
    .map(([name, number]) => [number, name]),
);
// Numbers that are missing in Node's table (include/uapi/asm-generic/errno.h).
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

/** Advice for errors that the request itself did not cause. */
const remedies = new Map([
  [
    "EMFILE",
    "this process has reached its limit of open files: raise LimitNOFILE= of its unit, or ulimit -n",
  ],
  ["ENFILE", "this machine has reached its limit of open files: raise the sysctl fs.file-max"],
]);

/** Describes the request that the kernel refused. */
export interface KernelErrorInit {
  /** A positive number. */
  readonly errno: number;
  /** The system call or netlink request, such as `RTM_NEWLINK`. */
  readonly call: string;
  /** The link, address, file or rule that the request was about. */
  readonly object: string;
  /** Why weft itself rejected the object, such as `not a network namespace`. */
  readonly reason?: string;
  /** The kernel's own message (NLMSGERR_ATTR_MSG), if it sent one. */
  readonly words?: string | undefined;
  /** Byte offset of the wrong attribute in the request (NLMSGERR_ATTR_OFFS). */
  readonly offset?: number | undefined;
}

/**
 * The kernel refused a system call or netlink request. The message names the call, its object and the errno, and has
 * the kernel's own message.
 */
export class KernelError extends WeftError {
  readonly errno: number;
  /** The errno's name, for comparisons: `error.errnoName === "EEXIST"`. */
  readonly errnoName: string;
  readonly call: string;

  constructor(init: KernelErrorInit) {
    const name = errnoName(init.errno);
    const { call, object, reason, words, offset } = init;
    const subject = reason === undefined ? object : `${object}, which is ${reason}`;
    const explanation = words ?? remedies.get(name);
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
 * Whether `error` is a KernelError with one of the errno names `names`. Without names, every KernelError counts. The
 * names EWOULDBLOCK and ENOTSUP work too.
 */
export function isKernelError(error: unknown, ...names: readonly string[]): error is KernelError {
  if (!(error instanceof KernelError)) return false;
  return (
    names.length === 0 || names.some((name) => name === error.errnoName || errnoNumbers[name] === error.errno)
  );
}

/** Whether a change has failed because another socket has a port. If its undoing has failed too, that error is only the cause. */
export function isPortTaken(error: unknown): boolean {
  return (
    isKernelError(error, "EADDRINUSE") || (error instanceof Error && isKernelError(error.cause, "EADDRINUSE"))
  );
}
