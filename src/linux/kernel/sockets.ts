import type { Ipv4 } from "../../core/index.ts";
import { addressToBytes, familyOf, type IpAddress, isIpv4 } from "../../core/index.ts";
import { inNetnsAt } from "./netns.ts";
import * as sys from "./syscalls.ts";

/** Encodes an abstract name as struct sockaddr_un: a NUL byte, then the name without a terminator. */
function abstractAddress(name: string): Buffer {
  const address = Buffer.alloc(3 + Buffer.byteLength(name));
  address.writeUInt16LE(sys.AF_UNIX, 0);
  address.write(name, 3);
  return address;
}

/** Size of sun_path in struct sockaddr_un, including the trailing NUL. */
const maxPathBytes = 108;

/**
 * Sends a datagram to a Unix socket in the current namespace. `address` is an absolute path, or an abstract
 * name prefixed with `@`. Blocks while the receiver's queue is full. Throws KernelError, or RangeError if the
 * address is invalid or too long.
 */
export function sendUnixDatagram(address: string, datagram: Uint8Array): void {
  const isAbstract = address.startsWith("@");
  if ((!isAbstract && !address.startsWith("/")) || Buffer.byteLength(address) >= maxPathBytes)
    throw new RangeError(`invalid Unix socket address ${JSON.stringify(address)}`);
  const bytes = isAbstract ? abstractAddress(address.slice(1)) : unixAddress(address);
  using socket = sys.own(sys.socket(sys.AF_UNIX, sys.SOCK_DGRAM, 0));
  sys.connect(socket.fd, bytes, address);
  sys.send(socket.fd, datagram, "send", address);
}

/** Encodes a path as struct sockaddr_un. */
export function unixAddress(path: string): Buffer {
  const address = Buffer.alloc(2 + Buffer.byteLength(path) + 1);
  address.writeUInt16LE(sys.AF_UNIX, 0);
  address.write(path, 2);
  return address;
}

/**
 * Opens non-blocking UDP and TCP sockets in a namespace, bound to the same IPv4 address and port. The TCP
 * socket is not yet listening. On failure, closes both and throws KernelError.
 */
export function openUdpAndTcp(
  netnsPath: string,
  host: Ipv4,
  port: number,
): { readonly udpFd: number; readonly tcpFd: number } {
  return inNetnsAt(netnsPath, () => {
    const opened: number[] = [];
    const bound = (type: number) => {
      const fd = sys.socket(sys.AF_INET, type | sys.SOCK_NONBLOCK, 0);
      opened.push(fd);
      if (type === sys.SOCK_STREAM) sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1);
      sys.bind(fd, socketAddress(host, port), `${host}:${port}`);
      return fd;
    };
    try {
      return { udpFd: bound(sys.SOCK_DGRAM), tcpFd: bound(sys.SOCK_STREAM) };
    } catch (error) {
      for (const fd of opened) sys.close(fd);
      throw error;
    }
  });
}

/** Whether an interface in the current namespace has legacy wireless extensions. Throws KernelError. */
export function isWireless(name: string): boolean {
  using socket = sys.own(sys.socket(sys.AF_INET, sys.SOCK_DGRAM, 0));
  return sys.hasWirelessExtensions(socket.fd, name);
}

/** Size of struct sockaddr_in6 in bytes. */
export const sockaddrIn6Bytes = 28;

/** Whether a struct sockaddr_in6 contains an IPv4-mapped address, ::ffff:a.b.c.d (RFC 4291 §2.5.5.2). */
export function isMappedIpv4(bytes: Buffer): boolean {
  return (
    bytes.readUInt16LE(0) === sys.AF_INET6 &&
    bytes.readUInt32LE(8) === 0 &&
    bytes.readUInt32LE(12) === 0 &&
    bytes.readUInt32BE(16) === 0xffff
  );
}

/**
 * Encodes a struct sockaddr_in (16 bytes) or sockaddr_in6 (28 bytes), see include/uapi/linux/in.h and in6.h.
 */
export function socketAddress(address: IpAddress, port: number): Buffer {
  const bytes = Buffer.alloc(isIpv4(address) ? 16 : sockaddrIn6Bytes);
  bytes.writeUInt16LE(isIpv4(address) ? sys.AF_INET : sys.AF_INET6, 0);
  bytes.writeUInt16BE(port, 2);
  bytes.set(addressToBytes(address), isIpv4(address) ? 4 : 8);
  return bytes;
}

/** The remote end of a client socket. */
export interface SocketPeer {
  readonly address: IpAddress;
  /** Interface name, in the socket's namespace, for reaching a link-local address. */
  readonly zone?: string;
  readonly port: number;
  /** Source address to bind to. By default, the kernel picks one. */
  readonly source?: IpAddress;
}

/**
 * Opens a non-blocking UDP socket in the namespace at `netnsPath` and connects it to `peer` from a random
 * source port. It only receives datagrams from the peer, and reports ECONNREFUSED if nothing is listening
 * there. On failure, closes the socket and throws KernelError.
 */
export function openUdpTo(netnsPath: string, peer: SocketPeer): number {
  return connectOrClose(openClient(netnsPath, sys.SOCK_DGRAM, peer), peer);
}

/**
 * Opens a non-blocking TCP socket in the namespace at `netnsPath`, for the caller to connect to `peer`. The
 * connection uses the socket's namespace regardless of the caller's. Throws KernelError.
 */
export function openTcpFor(netnsPath: string, peer: SocketPeer): number {
  return openClient(netnsPath, sys.SOCK_STREAM, peer);
}

/**
 * Like {@link openTcpFor}, but also starts connecting. Connection errors surface on later reads and writes.
 * On an immediate failure, closes the socket and throws KernelError.
 */
export function openTcpTo(netnsPath: string, peer: SocketPeer): number {
  return connectOrClose(openTcpFor(netnsPath, peer), peer);
}

function connectOrClose(fd: number, peer: SocketPeer): number {
  try {
    sys.connectNow(fd, socketAddress(peer.address, peer.port), peerText(peer));
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}

/** Sends a datagram on a connected socket. Throws KernelError (EAGAIN if the send buffer is full). */
export function sendDatagram(fd: number, datagram: Uint8Array): void {
  sys.send(fd, datagram, "send", `fd ${fd}`);
}

function openClient(netnsPath: string, type: number, { address, zone, source }: SocketPeer): number {
  const domain = familyOf(address) === 4 ? sys.AF_INET : sys.AF_INET6;
  const fd = inNetnsAt(netnsPath, () => sys.socket(domain, type | sys.SOCK_NONBLOCK, 0));
  try {
    // The kernel resolves the interface name in the socket's namespace, so no scope ID is needed.
    if (zone !== undefined)
      sys.setsockoptBytes(fd, sys.SOL_SOCKET, sys.SO_BINDTODEVICE, Buffer.from(`${zone}\0`));
    if (source !== undefined) sys.bind(fd, socketAddress(source, 0), source);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}

function peerText({ address, port }: SocketPeer): string {
  return familyOf(address) === 4 ? `${address}:${port}` : `[${address}]:${port}`;
}
