import { isIpv4, parseAddress } from "../../../src/core/index.ts";
import { inNetnsAt, isKernelError, socketAddress } from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";

/** From include/uapi/asm-generic/socket.h, linux/in.h, in6.h and udp.h. */
const SO_BROADCAST = 6;
const SO_MARK = 36;
const IP_OPTIONS = 4;
const IP_TRANSPARENT = 19;
const IPV6_DSTOPTS = 59;
const IPV6_TRANSPARENT = 75;
const SOL_UDP = 17;
const UDP_SEGMENT = 103;

/** Destination and socket options for a datagram sent from an ordinary UDP socket. */
export interface SendOptions {
  readonly address: string;
  readonly port: number;
  /** The outgoing interface for a multicast or link-local address. */
  readonly link?: string;
  /** The source address, which may be spoofed. */
  readonly source?: string;
  /** Defaults to an ephemeral port. */
  readonly sourcePort?: number;
  /** GSO segment size in bytes. The kernel splits the datagram only after firewalls have seen it whole. */
  readonly segment?: number;
  readonly mark?: number;
  /** Puts IPv4 options or an IPv6 extension header before the UDP header. */
  readonly hasOptions?: boolean;
  /** Sends to an IPv4-mapped address from an IPv6 socket. */
  readonly isMapped?: boolean;
}

/**
 * Sends one datagram from the namespace at `netns`. The sender's own firewall may drop it. Throws
 * KernelError.
 */
export function sendFrom(netns: string, options: SendOptions, payload: Uint8Array): void {
  const address = parseAddress(options.address);
  const isMapped = options.isMapped === true && isIpv4(address);
  const domain = isIpv4(address) && !isMapped ? sys.AF_INET : sys.AF_INET6;
  using socket = sys.own(inNetnsAt(netns, () => sys.socket(domain, sys.SOCK_DGRAM, 0)));
  try {
    setOptions(socket.fd, options, isIpv4(address));
    const { source = domain === sys.AF_INET ? "0.0.0.0" : "::", sourcePort = 0 } = options;
    sys.bind(socket.fd, socketAddress(parseAddress(source), sourcePort), source);
    const target = isMapped ? parseAddress(`::ffff:${address}`) : address;
    sys.connect(socket.fd, socketAddress(target, options.port), address);
    sys.send(socket.fd, payload, "send", address);
  } catch (error) {
    if (!isKernelError(error, "EPERM") || error.call !== "send") throw error;
  }
}

function setOptions(
  fd: number,
  { link, source, segment, mark, hasOptions }: SendOptions,
  isV4: boolean,
): void {
  const level = isV4 ? sys.IPPROTO_IP : sys.IPPROTO_IPV6;
  sys.setsockopt(fd, sys.SOL_SOCKET, SO_BROADCAST, 1);
  if (link !== undefined) sys.setsockoptBytes(fd, sys.SOL_SOCKET, sys.SO_BINDTODEVICE, Buffer.from(link));
  if (segment !== undefined) sys.setsockopt(fd, SOL_UDP, UDP_SEGMENT, segment);
  if (mark !== undefined) sys.setsockopt(fd, sys.SOL_SOCKET, SO_MARK, mark);
  // The IPv4 options and IPv6 extension header hold only padding (RFC 791 §3.1, RFC 8200 §4.2).
  const padding = isV4 ? Buffer.of(1, 1, 1, 1) : Buffer.of(0, 0, 1, 4, 0, 0, 0, 0);
  if (hasOptions) sys.setsockoptBytes(fd, level, isV4 ? IP_OPTIONS : IPV6_DSTOPTS, padding);
  if (source !== undefined) sys.setsockopt(fd, level, isV4 ? IP_TRANSPARENT : IPV6_TRANSPARENT, 1);
}
