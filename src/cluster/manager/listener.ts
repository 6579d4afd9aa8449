import type { Server } from "node:net";
import { type IpAddress, isIpv4, minMtu, WeftError } from "../../core/index.ts";
import { isKernelError, socketAddress, sys } from "../../linux/kernel/index.ts";

/** Listen backlog. Large enough for all nodes to reconnect after a failover. */
const backlog = 4096;
const ipv6HeaderBytes = 40;
const tcpHeaderBytes = 20;

/**
 * Starts a manager's TLS server on a TCP port (0 for any). Connections close when data goes unacknowledged
 * for `timeoutMs`. Throws PORT_IN_USE, or KernelError if the address is not local.
 */
export function listenForNodes(server: Server, host: IpAddress, port: number, timeoutMs: number): void {
  try {
    server.listen({ fd: listeningSocket(host, port, timeoutMs) }, backlog);
  } catch (error) {
    if (!isKernelError(error, "EADDRINUSE")) throw error;
    const message = `port ${port} on ${host} is in use by another process. Stop it, or choose a different manager port`;
    throw new WeftError("PORT_IN_USE", message, { cause: error });
  }
}

/**
 * Opens a listening TCP socket for other nodes. Connections close when data goes unacknowledged for
 * `timeoutMs`. The MSS is clamped to fit any path, since the path MTU is not yet known. Throws KernelError.
 */
export function listeningSocket(host: IpAddress, port: number, timeoutMs: number): number {
  const fd = sys.socket(isIpv4(host) ? sys.AF_INET : sys.AF_INET6, sys.SOCK_STREAM | sys.SOCK_NONBLOCK, 0);
  try {
    sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1);
    // Accepted sockets inherit both options. Without TCP_USER_TIMEOUT, connections to a dead host would
    // linger for 15 minutes.
    sys.setsockopt(fd, sys.IPPROTO_TCP, sys.TCP_USER_TIMEOUT, timeoutMs);
    sys.setsockopt(fd, sys.IPPROTO_TCP, sys.TCP_MAXSEG, minMtu.ipv6 - ipv6HeaderBytes - tcpHeaderBytes);
    sys.bind(fd, socketAddress(host, port), `${host}, port ${port}`);
    sys.listen(fd, backlog);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}
