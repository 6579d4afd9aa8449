import type { Socket } from "node:net";
import * as sys from "./syscalls.ts";

/** The size of `struct ucred`, which holds the PID, UID and GID. See unix(7). */
const credentialsBytes = 12;

/** Returns the path of the network namespace of a Unix socket's client. Throws KernelError. */
export function peerNetns(socket: Socket): string {
  return `/proc/${credentialsOf(socket).readInt32LE(0)}/ns/net`;
}

/** Returns the UID that a Unix socket's client had when it connected. Throws KernelError. */
export function peerUid(socket: Socket): number {
  return credentialsOf(socket).readUInt32LE(4);
}

function credentialsOf(socket: Socket): Buffer {
  // Node has no public accessor for a socket's file descriptor.
  const { _handle } = socket as Socket & { readonly _handle?: { readonly fd: number } };
  return sys.getsockopt(_handle?.fd ?? -1, sys.SOL_SOCKET, sys.SO_PEERCRED, credentialsBytes);
}
