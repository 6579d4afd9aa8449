import { readdirSync, readlinkSync } from "node:fs";
import * as sys from "../../../src/linux/kernel/syscalls.ts";

/** A bound socket's file descriptor and port. */
export interface BoundSocket {
  readonly fd: number;
  readonly port: number;
}

function bound(type: number): BoundSocket {
  const fd = sys.socket(sys.AF_INET, type | sys.SOCK_NONBLOCK, 0);
  const address = Buffer.alloc(16); // struct sockaddr_in
  address.writeUInt16LE(sys.AF_INET, 0);
  address.set([127, 0, 0, 1], 4);
  sys.bind(fd, address, "127.0.0.1");
  return { fd, port: sys.getsockname(fd).readUInt16BE(2) };
}

/** Returns a UDP socket on a free port of 127.0.0.1. */
export const boundUdp = (): BoundSocket => bound(sys.SOCK_DGRAM);

/** Returns a TCP socket bound to a free port on 127.0.0.1, not yet listening. */
export const boundTcp = (): BoundSocket => bound(sys.SOCK_STREAM);

/** Returns a bound UDP and TCP socket for a DNS server. */
export function boundPair() {
  const udp = boundUdp();
  const tcp = boundTcp();
  return { fds: { udpFd: udp.fd, tcpFd: tcp.fd }, udpPort: udp.port, tcpPort: tcp.port };
}

/** Lists the open sockets of this process, sorted. */
export function openSockets(): readonly string[] {
  const links = readdirSync("/proc/self/fd").flatMap((fd) => {
    try {
      return [readlinkSync(`/proc/self/fd/${fd}`)];
    } catch {
      return []; // the descriptor that readdir used
    }
  });
  return links.filter((link) => link.startsWith("socket:")).sort();
}

export function openFdCount(): number {
  return readdirSync("/proc/self/fd").length;
}
