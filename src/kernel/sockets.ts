import type { Ipv4 } from "../core/index.ts";
import { addressToBytes, familyOf, type IpAddress, isIpv4 } from "../core/index.ts";
import { inNetnsAt } from "./netns.ts";
import * as sys from "./syscalls.ts";

/** Encodes an abstract name as struct sockaddr_un: a NUL byte, then the name without a terminator. */
function abstractAddress(name: string): Buffer {
  const address = Buffer.alloc(3 + Buffer.byteLength(name));
  address.writeUInt16LE(sys.AF_UNIX, 0);
  address.write(name, 3);
  return address;
}

/** Size of the path in struct sockaddr_un, including its NUL, in bytes. */
const longestPath = 108;

/**
 * Sends one datagram to a unix socket of this namespace. `address` is an absolute path, or `@` and an abstract name.
 * Blocks while the receiver's queue is full. Throws KernelError, and RangeError for an invalid or too long address.
 */
export function sendUnixDatagram(address: string, datagram: Uint8Array): void {
  const isAbstract = address.startsWith("@");
  if ((!isAbstract && !address.startsWith("/")) || Buffer.byteLength(address) >= longestPath)
    throw new RangeError(`${JSON.stringify(address)} is no unix socket's address`);
  const bytes = isAbstract ? abstractAddress(address.slice(1)) : pathAddress(address);
  const fd = sys.socket(sys.AF_UNIX, sys.SOCK_DGRAM, 0);
  try {
    sys.connect(fd, bytes, address);
    sys.send(fd, datagram, "send", address);
  } finally {
    sys.close(fd);
  }
}

/** Encodes a path as struct sockaddr_un. */
function pathAddress(path: string): Buffer {
  const address = Buffer.alloc(2 + Buffer.byteLength(path) + 1);
  address.writeUInt16LE(sys.AF_UNIX, 0);
  address.write(path, 2);
  return address;
}

/**
 * Opens a UDP socket and a TCP socket in a namespace, both non-blocking and bound to the same IPv4 address and port.
 * The TCP socket does not listen yet. Throws KernelError; no socket stays open then.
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

/**
 * Whether the interface `name` in the calling thread's namespace has the old wireless extensions. Throws KernelError.
 */
export function isWireless(name: string): boolean {
  const fd = sys.socket(sys.AF_INET, sys.SOCK_DGRAM, 0);
  try {
    return sys.hasWirelessExtensions(fd, name);
  } finally {
    sys.close(fd);
  }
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

/** Encodes a struct sockaddr_in (16 bytes) or sockaddr_in6 (28 bytes), see include/uapi/linux/in.h and in6.h. */
export function socketAddress(address: IpAddress, port: number): Buffer {
  const bytes = Buffer.alloc(isIpv4(address) ? 16 : sockaddrIn6Bytes);
  bytes.writeUInt16LE(isIpv4(address) ? sys.AF_INET : sys.AF_INET6, 0);
  bytes.writeUInt16BE(port, 2);
  bytes.set(addressToBytes(address), isIpv4(address) ? 4 : 8);
  return bytes;
}

/** The remote end of a client socket. */
export interface Peer {
  readonly address: IpAddress;
  /** The interface through which a link-local address is reached, by its name in the socket's namespace. */
  readonly zone?: string;
  readonly port: number;
  /** The socket's own address. Default: the kernel chooses. */
  readonly source?: IpAddress;
}

/**
 * Opens a non-blocking UDP socket in the namespace at `netnsPath` and connects it to `peer`. The kernel chooses a
 * random source port. The socket receives datagrams from the peer only, and fails with ECONNREFUSED when no program
 * listens there. Throws KernelError; no socket stays open then.
 */
export function openUdpTo(netnsPath: string, peer: Peer): number {
  return connectOrClose(openClient(netnsPath, sys.SOCK_DGRAM, peer), peer);
}

/**
 * Opens a non-blocking TCP socket in the namespace at `netnsPath`, for a connection to `peer`. The caller connects it.
 * The connection is made in the socket's namespace, whatever namespace the caller is in. Throws KernelError.
 */
export function openTcpFor(netnsPath: string, peer: Peer): number {
  return openClient(netnsPath, sys.SOCK_STREAM, peer);
}

/**
 * Opens a socket as {@link openTcpFor} does, and begins to connect it. Reads and writes wait for the connection, and report
 * its failure. Throws KernelError; no socket stays open then.
 */
export function openTcpTo(netnsPath: string, peer: Peer): number {
  return connectOrClose(openTcpFor(netnsPath, peer), peer);
}

function connectOrClose(fd: number, peer: Peer): number {
  try {
    sys.connectNow(fd, socketAddress(peer.address, peer.port), peerText(peer));
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}

/**
 * Sends one datagram to the peer of the connected socket `fd`. Throws KernelError, EAGAIN when the send buffer is full.
 */
export function sendDatagram(fd: number, datagram: Uint8Array): void {
  sys.send(fd, datagram, "send", `fd ${fd}`);
}

function openClient(netnsPath: string, type: number, { address, zone, source }: Peer): number {
  const domain = familyOf(address) === 4 ? sys.AF_INET : sys.AF_INET6;
  const fd = inNetnsAt(netnsPath, () => sys.socket(domain, type | sys.SOCK_NONBLOCK, 0));
  try {
    // The kernel looks the name up in the socket's namespace. The address then needs no scope id.
    if (zone !== undefined)
      sys.setsockoptBytes(fd, sys.SOL_SOCKET, sys.SO_BINDTODEVICE, Buffer.from(`${zone}\0`));
    if (source !== undefined) sys.bind(fd, socketAddress(source, 0), source);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}

function peerText({ address, port }: Peer): string {
  return familyOf(address) === 4 ? `${address}:${port}` : `[${address}]:${port}`;
}
