import { unlessErrno } from "../../kernel-error.ts";
import type { NetlinkMessage, NetlinkRequest } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";

/**
 * Runs a dump that the kernel filters. The result is empty if the filter refers to a missing link or table.
 * Throws KernelError for other failures.
 */
export function dumpFiltered<T>(
  socket: NetlinkSocket,
  request: NetlinkRequest,
  decode: (message: NetlinkMessage) => T | undefined,
): T[] {
  return unlessErrno(["ENODEV", "ENOENT"], () => socket.dump(request, decode)) ?? [];
}
