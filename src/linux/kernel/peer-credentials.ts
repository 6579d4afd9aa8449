import type { Socket } from "node:net";
import * as sys from "./syscalls.ts";

/** The size of `struct ucred`, which starts with the PID. See unix(7). */
const credentialsBytes = 12;

/** Returns the path of the network namespace of a Unix socket's client. Throws KernelError. */
export function peerNetns(socket: Socket): string {
  // Node has no public accessor for a socket's file descriptor.
  const { _handle } = socket as Socket & { readonly _handle?: { readonly fd: number } };
  const credentials = sys.getsockopt(_handle?.fd ?? -1, sys.SOL_SOCKET, sys.SO_PEERCRED, credentialsBytes);
  return `/proc/${credentials.readInt32LE()}/ns/net`;
}
