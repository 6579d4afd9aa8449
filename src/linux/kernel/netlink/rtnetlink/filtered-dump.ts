import { isKernelError } from "../../kernel-error.ts";
import type { NetlinkMessage, NetlinkRequest } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";

/** A dump that is filtered in the kernel, with a userspace fallback. */
export interface FilteredDump<T> {
  /** The dump request with the filter. */
  readonly narrow: NetlinkRequest;
  /** The unfiltered request, for kernels before 4.20 and families that reject the filter. */
  readonly wide: NetlinkRequest;
  readonly decode: (message: NetlinkMessage) => T | undefined;
  /** Whether a decoded value matches the filter. */
  readonly wanted: (value: T) => boolean;
}

/**
 * Runs a filtered dump, falling back to a full dump if the kernel doesn't support the filter. Either way,
 * only matching entries are returned. The result is empty if the filter refers to a missing link or table
 * (ENODEV, ENOENT). Throws KernelError for other failures.
 */
export function dumpFiltered<T>(socket: NetlinkSocket, dump: FilteredDump<T>): T[] {
  const keep = (message: NetlinkMessage) => {
    const value = dump.decode(message);
    return value !== undefined && dump.wanted(value) ? value : undefined;
  };
  try {
    return socket.dump(dump.narrow, keep);
  } catch (error) {
    if (isKernelError(error, "ENODEV", "ENOENT")) return [];
    if (dump.wide === dump.narrow || !isKernelError(error, "EINVAL", "EOPNOTSUPP")) throw error;
    return socket.dump(dump.wide, keep);
  }
}
