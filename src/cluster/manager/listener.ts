import type { Server } from "node:net";
import { type IpAddress, isIpv4, leastMtu, WeftError } from "../../core/index.ts";
import { isKernelError, socketAddress, sys } from "../../kernel/index.ts";

/** The most new connections that wait. It is Node's own number, which server.listen() sets again. In a longer queue, nodes would give up. */
const backlog = 511;
const ipv6HeaderBytes = 40;
const tcpHeaderBytes = 20;

/**
 * Makes a manager's TLS server listen on a TCP port, 0 for any free one. Closes connections whose other end has received
 * nothing for `silenceMs`. Throws PORT_IN_USE, and KernelError if the host does not have the address.
 */
export function listenForNodes(server: Server, host: IpAddress, port: number, silenceMs: number): void {
  try {
    server.listen({ fd: listeningSocket(host, port, silenceMs) });
  } catch (error) {
    if (!isKernelError(error, "EADDRINUSE")) throw error;
    const message = `another program uses port ${port} at ${host}: end it, or choose another port for the manager`;
    throw new WeftError("PORT_IN_USE", message, { cause: error });
  }
}

/**
 * Opens a TCP socket that listens for other nodes. Its connections close when the other end has received nothing for
 * `silenceMs`. Their packets are small enough for every path, because nobody has checked the path yet. Throws KernelError.
 */
export function listeningSocket(host: IpAddress, port: number, silenceMs: number): number {
  const fd = sys.socket(isIpv4(host) ? sys.AF_INET : sys.AF_INET6, sys.SOCK_STREAM | sys.SOCK_NONBLOCK, 0);
  try {
    sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1);
    // Connections inherit both options. Without the first one, the kernel would keep those to a vanished machine for 15 minutes.
    sys.setsockopt(fd, sys.IPPROTO_TCP, sys.TCP_USER_TIMEOUT, silenceMs);
    sys.setsockopt(fd, sys.IPPROTO_TCP, sys.TCP_MAXSEG, leastMtu.ipv6 - ipv6HeaderBytes - tcpHeaderBytes);
    sys.bind(fd, socketAddress(host, port), `${host}, port ${port}`);
    sys.listen(fd, backlog);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}
