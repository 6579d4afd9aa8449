import type { MacAddress } from "../../../src/core/index.ts";
import { inNetnsAt, NetlinkSocket, rtnetlink } from "../../../src/linux/kernel/netlink/index.ts";
import { NETLINK_ROUTE } from "../../../src/linux/kernel/netlink/socket.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";

/** From include/uapi/linux/if_packet.h and if_ether.h. */
const AF_PACKET = 17;
const SOL_PACKET = 263;
const PACKET_ADD_MEMBERSHIP = 1;
const PACKET_MR_PROMISC = 1;
const PACKET_VNET_HDR = 15;
const PACKET_IGNORE_OUTGOING = 23;
const ETH_P_ALL = 3;

/** Large enough for any veth frame that doesn't use segmentation offload. */
const frameBytes = 65_536;

/** A promiscuous packet socket that sends arbitrary frames and captures all incoming ones. */
export class RawLink {
  readonly mac: MacAddress;
  readonly #fd: number;
  readonly #name: string;

  private constructor(fd: number, name: string, mac: MacAddress) {
    this.#fd = fd;
    this.#name = name;
    this.mac = mac;
  }

  /** Opens an interface in the namespace at `netns`. Throws KernelError if it doesn't exist. */
  static open(netns: string, name: string): RawLink {
    const fd = inNetnsAt(netns, () => sys.socket(AF_PACKET, sys.SOCK_RAW, 0));
    try {
      const { index, mac } = linkOf(netns, name);
      sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_RCVBUFFORCE, 8 << 20);
      sys.setsockopt(fd, SOL_PACKET, PACKET_IGNORE_OUTGOING, 1);
      const membership = Buffer.alloc(16); // struct packet_mreq
      membership.writeInt32LE(index, 0);
      membership.writeUInt16LE(PACKET_MR_PROMISC, 4);
      sys.setsockoptBytes(fd, SOL_PACKET, PACKET_ADD_MEMBERSHIP, membership);
      const address = Buffer.alloc(20); // struct sockaddr_ll
      address.writeUInt16LE(AF_PACKET, 0);
      address.writeUInt16BE(ETH_P_ALL, 2);
      address.writeInt32LE(index, 4);
      sys.bind(fd, address, name);
      return new RawLink(fd, name, mac);
    } catch (error) {
      sys.close(fd);
      throw error;
    }
  }

  /** Sends a frame. Delivery is synchronous unless the kernel has to queue it. Throws KernelError. */
  send(frame: Uint8Array): void {
    sys.send(this.#fd, frame, "send", `frame on ${this.#name}`);
  }

  /**
   * Sends a frame with checksum offload: the last NIC on its path sums the bytes from `start` and writes the
   * result at `start + offset`. The socket can't send other frames afterward.
   */
  sendWithChecksumOffload(frame: Uint8Array, start: number, offset: number): void {
    sys.setsockopt(this.#fd, SOL_PACKET, PACKET_VNET_HDR, 1);
    const header = Buffer.alloc(10); // struct virtio_net_hdr (include/uapi/linux/virtio_net.h)
    header[0] = 1; // VIRTIO_NET_HDR_F_NEEDS_CSUM
    header.writeUInt16LE(start, 6);
    header.writeUInt16LE(offset, 8);
    this.send(Buffer.concat([header, frame]));
  }

  /** Returns the frames captured since the last call. */
  drain(): readonly Buffer[] {
    return drainSocket(this.#fd, this.#name);
  }

  /** Resolves once the kernel has released the socket. */
  close(): Promise<void> {
    return sys.closeAsync(this.#fd);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

export function linkOf(netns: string, name: string): { readonly index: number; readonly mac: MacAddress } {
  using socket = inNetnsAt(netns, () => NetlinkSocket.open(NETLINK_ROUTE));
  const { index, mac } = rtnetlink.getLink(socket, name) ?? {};
  if (index === undefined || mac === undefined) throw new Error(`${netns} has no Ethernet link ${name}`);
  return { index, mac };
}

/** Reads all queued datagrams from a socket without blocking. */
export function drainSocket(fd: number, name: string): readonly Buffer[] {
  const datagrams: Buffer[] = [];
  const buffer = Buffer.alloc(frameBytes);
  for (;;) {
    const length = sys.recvNow(fd, buffer, name);
    if (length === undefined) return datagrams;
    datagrams.push(Buffer.from(buffer.subarray(0, length)));
  }
}
