import { errnoName } from "./kernel-error.ts";
import * as sys from "./syscalls.ts";

/** The TCP_INFO option and field offsets in struct tcp_info (include/uapi/linux/tcp.h). */
const tcpInfo = {
  option: 11,
  bytes: 32,
  state: 0,
  segmentBytes: 16,
  unacknowledged: 24,
  synSent: 2,
} as const;

/**
 * Returns the state of a non-blocking TCP connect: `pending`, `connected`, `closed` (accepted and then reset
 * by the server), or an errno name. The kernel reports each error only once. Throws KernelError.
 */
export function connectionState(fd: number): "pending" | "connected" | "closed" | `E${string}` {
  if (infoOf(fd)[tcpInfo.state] === tcpInfo.synSent) return "pending";
  const errno = sys.getsockoptNumber(fd, sys.SOL_SOCKET, sys.SO_ERROR);
  if (errno === 0) return "connected";
  const name = errnoName(errno);
  return name === "ECONNRESET" || name === "EPIPE" ? "closed" : `E${name.slice(1)}`;
}

/** Returns a connection's MSS and its number of unacknowledged segments. Throws KernelError. */
export function segmentsOf(fd: number): { readonly mss: number; readonly unacknowledged: number } {
  const info = infoOf(fd);
  return {
    mss: info.readUInt32LE(tcpInfo.segmentBytes),
    unacknowledged: info.readUInt32LE(tcpInfo.unacknowledged),
  };
}

function infoOf(fd: number): Buffer {
  return sys.getsockopt(fd, sys.IPPROTO_TCP, tcpInfo.option, tcpInfo.bytes);
}
