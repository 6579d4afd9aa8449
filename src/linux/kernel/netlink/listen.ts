import { isKernelError } from "../kernel-error.ts";
import * as sys from "../syscalls.ts";
import { encode, padding, struct, u16, u32 } from "./wire.ts";

const SOL_NETLINK = 270;
/** Socket option from include/uapi/linux/netlink.h. */
const NETLINK_ADD_MEMBERSHIP = 1;

/** struct sockaddr_nl: family, padding, port (0: the kernel), groups. */
const sockaddrNl = struct({ family: u16, pad: padding(2), port: u32, groups: u32 });
const kernelAddress = encode(sockaddrNl, { family: sys.AF_NETLINK, port: 0, groups: 0 });

/**
 * Connects a netlink socket to the kernel, which also assigns it a port ID. A connected socket rejects
 * messages from other processes, so a container with CAP_NET_ADMIN can't forge replies. Throws KernelError.
 */
export function connectToKernel(fd: number): void {
  sys.connect(fd, kernelAddress, "netlink");
}

/**
 * Opens a netlink socket in the calling thread's network namespace, joins the given multicast groups, and
 * returns its descriptor. `filter` is an optional classic BPF socket filter. Throws KernelError.
 */
export function openListener(
  family: number,
  groups: readonly number[],
  receiveBufferBytes: number,
  filter?: Uint8Array,
): number {
  const fd = sys.socket(sys.AF_NETLINK, sys.SOCK_RAW, family);
  try {
    sys.setBufferSize(fd, "receive", receiveBufferBytes);
    // An unbound socket shares port ID 0 with the kernel, so it wouldn't receive kernel multicasts.
    connectToKernel(fd);
    if (filter !== undefined) sys.attachFilter(fd, filter);
    for (const group of groups) sys.setsockopt(fd, SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, group);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}

/**
 * Empties a socket's queue. After an overrun, the kernel silently drops messages until the queue is empty.
 */
export function discardAll(fd: number): void {
  const scratch = Buffer.alloc(1); // recv() also drops the rest of each datagram
  for (;;) {
    try {
      sys.recv(fd, scratch, sys.MSG_DONTWAIT, "leftovers");
    } catch (error) {
      if (!isKernelError(error, "ENOBUFS", "EINTR")) return;
    }
  }
}
