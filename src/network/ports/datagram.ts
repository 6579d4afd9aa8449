import { sys } from "../../linux/kernel/index.ts";

// Layout of struct msghdr, struct iovec and the buffers they point to, on 64-bit Linux
// (include/linux/socket.h).
const nameLengthAt = 8;
const controlLengthAt = 40;
const iovecAt = 56;
const payloadLengthAt = 64;
const nameAt = 72;
const nameBytes = 28; // struct sockaddr_in6, the longest address
const controlAt = 104;
const controlBytes = 80;
const payloadAt = 184;
const maxPayload = 65_536;
const cmsgHeaderBytes = 16;

/** Layout of a PKTINFO control message, which carries a datagram's destination. Units are bytes. */
interface PacketInfo {
  /** Offset of the message in the control buffer. */
  readonly at: number;
  readonly level: number;
  readonly type: number;
  readonly bytes: number;
  /** Offsets of the interface index and the reply source address within the message data. */
  readonly indexAt: number;
  readonly addressAt: number;
  readonly addressBytes: 4 | 16;
}

/** struct in_pktinfo: interface index, local address to reply from, header destination address. */
const pktinfo4: PacketInfo = {
  at: 0,
  level: sys.IPPROTO_IP,
  type: sys.IP_PKTINFO,
  bytes: 12,
  indexAt: 0,
  addressAt: 4,
  addressBytes: 4,
};
/** struct in6_pktinfo: destination address, interface index. */
const pktinfo6: PacketInfo = {
  at: 0,
  level: sys.IPPROTO_IPV6,
  type: sys.IPV6_PKTINFO,
  bytes: 20,
  indexAt: 16,
  addressAt: 0,
  addressBytes: 16,
};
/**
 * A dual-stack socket reports both control messages for an IPv4 datagram. Prefer the second (IP_PKTINFO),
 * because the first contains no local address if the datagram was a broadcast.
 */
const packetInfos: readonly PacketInfo[] = [{ ...pktinfo4, at: 40 }, pktinfo6, pktinfo4];

/** The sender and the destination address of a datagram. */
export interface DatagramOrigin {
  /** Unique per pair of sender and destination address. */
  readonly key: string;
  /** The sender as a struct sockaddr. */
  readonly name: Buffer;
  /** Control message that makes replies come from the original destination address, if it is known. */
  readonly control: Buffer | undefined;
}

/** A reusable recvmsg(2)/sendmsg(2) buffer for one datagram and its remote and local addresses. */
export class Datagram {
  /** The payload buffer. Only the number of bytes returned by `receive` is valid. */
  readonly payload: Buffer;
  readonly #memory: Buffer;
  readonly #name: Buffer;
  readonly #control: Buffer;

  constructor() {
    const { bytes, address } = sys.pinnedMemory(payloadAt + maxPayload);
    this.#memory = bytes;
    this.#name = bytes.subarray(nameAt, nameAt + nameBytes);
    this.#control = bytes.subarray(controlAt, controlAt + controlBytes);
    this.payload = bytes.subarray(payloadAt);
    bytes.writeBigUInt64LE(address + BigInt(nameAt), 0); // msg_name
    bytes.writeBigUInt64LE(address + BigInt(iovecAt), 16); // msg_iov
    bytes.writeBigUInt64LE(1n, 24); // msg_iovlen
    bytes.writeBigUInt64LE(address + BigInt(controlAt), 32); // msg_control
    bytes.writeBigUInt64LE(address + BigInt(payloadAt), iovecAt); // iov_base
  }

  /** Receives one datagram. Returns its length, or undefined if none is queued. Throws KernelError. */
  receive(fd: number): number | undefined {
    this.#setLengths(nameBytes, controlBytes, maxPayload);
    return sys.recvmsgNow(fd, this.#memory);
  }

  /** Returns the {@link DatagramOrigin.key} of the last received datagram. */
  originKey(): string {
    // The port and address, plus the flow info and scope ID for IPv6.
    const sender = this.#name.toString("latin1", 2, this.#isIpv6() ? nameBytes : 8);
    const info = this.#packetInfo();
    if (info === undefined) return sender;
    const at = info.at + cmsgHeaderBytes + info.addressAt;
    return sender + this.#control.toString("latin1", at, at + info.addressBytes);
  }

  /** Returns the origin of the last received datagram. `key` is the result of {@link originKey}. */
  origin(key: string): DatagramOrigin {
    const name = Buffer.from(this.#name.subarray(0, this.#memory.readUInt32LE(nameLengthAt)));
    const info = this.#packetInfo();
    return { key, name, control: info && this.#replyControl(info) };
  }

  /** Sends `length` payload bytes to the origin. Returns false if it would block. Throws KernelError. */
  reply(fd: number, { name, control }: DatagramOrigin, length: number): boolean {
    name.copy(this.#name);
    control?.copy(this.#control);
    this.#setLengths(name.length, control?.length ?? 0, length);
    return sys.sendmsgNow(fd, this.#memory) !== undefined;
  }

  /** Writes only the low 32 bits of each length. The high bits are always zero. */
  #setLengths(name: number, control: number, payload: number): void {
    this.#memory.writeUInt32LE(name, nameLengthAt);
    this.#memory.writeUInt32LE(control, controlLengthAt);
    this.#memory.writeUInt32LE(payload, payloadLengthAt);
  }

  #isIpv6(): boolean {
    return this.#name.readUInt16LE(0) === sys.AF_INET6;
  }

  /** Finds the PKTINFO control message of the last received datagram. */
  #packetInfo(): PacketInfo | undefined {
    const length = this.#memory.readUInt32LE(controlLengthAt);
    return packetInfos.find(
      ({ at, level, type }) =>
        length > at + cmsgHeaderBytes &&
        this.#control.readInt32LE(at + 8) === level &&
        this.#control.readInt32LE(at + 12) === type,
    );
  }

  #replyControl({ at, bytes, indexAt, addressAt, addressBytes }: PacketInfo): Buffer {
    // Control messages are padded to a multiple of 8 bytes.
    const control = Buffer.from(this.#control.subarray(at, at + cmsgHeaderBytes + ((bytes + 7) & ~7)));
    const data = control.subarray(cmsgHeaderBytes);
    const address = data.subarray(addressAt, addressAt + addressBytes);
    const isMulticast = addressBytes === 16 && address[0] === 0xff;
    const isLinkLocal = addressBytes === 16 && address[0] === 0xfe && ((address[1] ?? 0) & 0xc0) === 0x80;
    // A multicast address cannot be a source. Zero it so that the kernel picks one of the interface's
    // addresses.
    if (isMulticast) address.fill(0);
    // Index 0 lets the routing table choose the interface.
    else if (!isLinkLocal) data.writeUInt32LE(0, indexAt);
    return control;
  }
}
