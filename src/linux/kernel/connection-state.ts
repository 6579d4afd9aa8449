import { errnoName } from "./kernel-error.ts";
import * as sys from "./syscalls.ts";

const TCP_INFO = 11;
/** The size of struct tcp_info in Linux 4.6, which has all the fields used here. */
const infoBytes = 160;

/** The TCP states that weft distinguishes (include/net/tcp_states.h). */
export const tcpStates = { established: 1, synSent: 2, closeWait: 8, listen: 10 } as const;

/** Decodes struct tcp_info (include/uapi/linux/tcp.h). Sizes are in bytes, and counts are in segments. */
export function decodeTcpInfo(bytes: Uint8Array) {
  const info = Buffer.concat([bytes], infoBytes);
  const hasTimestamps = (info.readUInt8(5) & 1) !== 0;
  return {
    isConnecting: info.readUInt8(0) === tcpStates.synSent,
    isEstablished: info.readUInt8(0) === tcpStates.established,
    /** Consecutive retransmission timeouts. Any progress resets the count. */
    timeouts: info.readUInt8(2),
    /** The size of a full segment, including the TCP header. */
    segmentBytes: info.readUInt32LE(16) + (hasTimestamps ? 32 : 20),
    unacknowledged: info.readUInt32LE(24),
    sinceSentMs: info.readUInt32LE(44),
    sinceReceivedMs: info.readUInt32LE(52),
    sinceAcknowledgedMs: info.readUInt32LE(56),
    rttMs: info.readUInt32LE(68) / 1000,
    retransmitted: info.readUInt32LE(100),
    receivedBytes: Number(info.readBigUInt64LE(128)),
    unsentBytes: info.readUInt32LE(144),
    /** Segments with data, including retransmissions. */
    sent: info.readUInt32LE(156),
  } as const;
}

/** The kernel's statistics for a TCP connection. */
export type TcpInfo = ReturnType<typeof decodeTcpInfo>;

/** Returns a socket's TCP statistics. Throws KernelError. */
export function tcpInfoOf(fd: number): TcpInfo {
  return decodeTcpInfo(sys.getsockopt(fd, sys.IPPROTO_TCP, TCP_INFO, infoBytes));
}

/**
 * Returns the state of a non-blocking TCP connect: `pending`, `connected`, `closed` (accepted and then reset
 * by the server), or an errno name. The kernel reports each error only once. Throws KernelError.
 */
export function connectionState(fd: number): "pending" | "connected" | "closed" | `E${string}` {
  if (tcpInfoOf(fd).isConnecting) return "pending";
  const errno = sys.getsockoptNumber(fd, sys.SOL_SOCKET, sys.SO_ERROR);
  if (errno === 0) return "connected";
  const name = errnoName(errno);
  return name === "ECONNRESET" || name === "EPIPE" ? "closed" : `E${name.slice(1)}`;
}
