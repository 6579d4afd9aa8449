import { readFileSync } from "node:fs";
import { addressToBytes, type IpAddress, isIpv4 } from "../core/index.ts";
import { inNetns, isKernelError, openNetns, socketAddress, sys } from "../kernel/index.ts";
import { formatHostPort, type HostPort } from "./port-binding.ts";
import type { BothFamilies, OpenedPort, PortSockets } from "./port-sockets.ts";

/** Length of the queue of connections that wait to be accepted. net.core.somaxconn may limit it further. */
const backlog = 4096;

const unspecified6 = "::" as IpAddress; // a valid literal

/**
 * From this many ports on, the descriptor table is enlarged in advance. Linux starts with 64 entries, and each
 * enlargement delays the process.
 */
const manyPorts = 64;

/**
 * Reserves host ports with sockets in the network namespace at a path. The sockets are bound, and TCP sockets also
 * listen.
 */
export class LinuxPortSockets implements PortSockets {
  readonly #netnsPath: string;
  /** The value of IPV6_V6ONLY on new sockets, which net.ipv6.bindv6only determines. Read once per batch. */
  #usuallyOnlyIpv6: boolean | undefined;
  #isThere = false;

  constructor(netnsPath: string) {
    this.#netnsPath = netnsPath;
  }

  /**
   * Enters the network namespace for the duration of `work`. Nested batches do not enter it again. Throws KernelError
   * if the namespace does not exist.
   */
  batch<T>(count: number, work: () => T): T {
    if (this.#isThere) return work();
    const netns = openNetns(this.#netnsPath);
    this.#usuallyOnlyIpv6 = undefined;
    try {
      // `netns` is the lowest free descriptor, and the sockets get the numbers after it.
      if (count >= manyPorts) sys.growDescriptorTable(netns + count);
      return inNetns(netns, () => {
        this.#isThere = true;
        return work();
      });
    } finally {
      this.#isThere = false;
      sys.close(netns);
    }
  }

  open(hostPort: HostPort, { early } = { early: false }): OpenedPort {
    let fd: number;
    try {
      fd = openSocket(hostPort);
    } catch (error) {
      // If the kernel has no SCTP, no other program can take an SCTP port either.
      if (hostPort.protocol === "sctp" && isKernelError(error, "EPROTONOSUPPORT", "ESOCKTNOSUPPORT"))
        return { kind: "open", fd: undefined };
      if (isKernelError(error, "EAFNOSUPPORT")) return { kind: "no-address" };
      throw error;
    }
    try {
      if (!isIpv4(hostPort.hostAddress)) this.#serveIpv4Too(fd, false);
      if (early) sys.setsockopt(fd, sys.IPPROTO_IP, sys.IP_FREEBIND, 1);
      reserve(fd, hostPort);
      return { kind: "open", fd };
    } catch (error) {
      sys.close(fd);
      if (isKernelError(error, "EADDRINUSE")) return { kind: "taken" };
      if (isKernelError(error, "EADDRNOTAVAIL"))
        return isTentative(hostPort.hostAddress)
          ? this.open(hostPort, { early: true })
          : { kind: "no-address" };
      throw error;
    }
  }

  openBoth({ protocol, hostPort }: BothFamilies): number | undefined {
    const all = { protocol, hostAddress: unspecified6, hostPort };
    let fd: number | undefined;
    try {
      fd = openSocket(all);
      this.#serveIpv4Too(fd, true);
      // An IPv4 socket has this option from the start, but an IPv6 socket does not.
      if (protocol === "udp") sys.setsockopt(fd, sys.IPPROTO_IP, sys.IP_MULTICAST_ALL, 1);
      reserve(fd, all);
      return fd;
    } catch (error) {
      if (fd !== undefined) sys.close(fd);
      if (isKernelError(error, "EAFNOSUPPORT", "EADDRINUSE", "EADDRNOTAVAIL")) return undefined;
      throw error;
    }
  }

  close(fd: number): void {
    sys.close(fd);
  }

  /** Sets whether an IPv6 socket also reserves the port for IPv4. Skips the system call if the default is right. */
  #serveIpv4Too(fd: number, too: boolean): void {
    this.#usuallyOnlyIpv6 ??= sys.getsockoptNumber(fd, sys.IPPROTO_IPV6, sys.IPV6_V6ONLY) !== 0;
    if (this.#usuallyOnlyIpv6 === too) sys.setsockopt(fd, sys.IPPROTO_IPV6, sys.IPV6_V6ONLY, too ? 0 : 1);
  }
}

/** Set if another machine has the address (include/uapi/linux/if_addr.h). The host then never uses it. */
const IFA_F_DADFAILED = 0x08;

/**
 * Whether the host has an IPv6 address that it does not use yet, because it still checks whether another machine has it
 * (RFC 4862 §5.4). The check waits for a carrier.
 */
function isTentative(address: IpAddress): boolean {
  if (isIpv4(address)) return false;
  const digits = Buffer.from(addressToBytes(address)).toString("hex");
  const lines = readFileSync("/proc/thread-self/net/if_inet6", "utf8").split("\n");
  return lines.some((line) => {
    // Columns: address, link, prefix length, scope, flags, link's name. All numbers are hexadecimal.
    const [found, , , , flags = ""] = line.split(/ +/);
    return found === digits && (Number.parseInt(flags, 16) & IFA_F_DADFAILED) === 0;
  });
}

function openSocket({ protocol, hostAddress }: HostPort): number {
  const type = protocol === "udp" ? sys.SOCK_DGRAM : sys.SOCK_STREAM;
  const domain = isIpv4(hostAddress) ? sys.AF_INET : sys.AF_INET6;
  return sys.socket(domain, type | sys.SOCK_NONBLOCK, protocol === "sctp" ? sys.IPPROTO_SCTP : 0);
}

function reserve(fd: number, hostPort: HostPort): void {
  const { protocol, hostAddress } = hostPort;
  // Without SO_REUSEADDR, connections in TIME_WAIT would block the port for a minute. Despite the option, no other
  // program can bind the port while this socket listens.
  if (protocol === "tcp") sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1);
  // The proxy must know from which address to answer each datagram, from the first one on.
  if (protocol === "udp") sys.setsockopt(fd, sys.IPPROTO_IP, sys.IP_PKTINFO, 1);
  if (protocol === "udp" && !isIpv4(hostAddress))
    sys.setsockopt(fd, sys.IPPROTO_IPV6, sys.IPV6_RECVPKTINFO, 1);
  sys.bind(fd, bytesOf(hostPort), () => formatHostPort(hostPort));
  if (protocol === "tcp") sys.listen(fd, backlog);
}

/** The last encoded address. Hundreds of consecutive ports are usually on the same address. */
let last: { readonly hostAddress: IpAddress; readonly bytes: Buffer } | undefined;

/** Returns the struct sockaddr of a port. The next call overwrites it. */
function bytesOf({ hostAddress, hostPort }: HostPort): Buffer {
  if (last?.hostAddress !== hostAddress) last = { hostAddress, bytes: socketAddress(hostAddress, 0) };
  last.bytes.writeUInt16BE(hostPort, 2); // the same offset in sockaddr_in and sockaddr_in6
  return last.bytes;
}
