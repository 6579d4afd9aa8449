import { type BpfInstruction, bpf, encodeBpf } from "./bpf.ts";
import { isKernelError } from "./kernel-error.ts";
import { AF_PACKET, linkLayerAddress, SOL_PACKET } from "./neighbors/packet-socket.ts";
import { inNetnsAt } from "./netns.ts";
import * as sys from "./syscalls.ts";

/** Maximum bytes captured per packet. The kernel coalesces packets, so they can exceed any MTU. */
export const snapLength = 262_144;

/** A captured packet, without its link-layer header. */
export interface CapturedPacket {
  /** Microseconds since the Unix epoch. */
  readonly time: number;
  /** struct sockaddr_ll (packet(7)): the protocol, hardware type, direction and source MAC address. */
  readonly from: Buffer;
  readonly data: Buffer;
  /** Original length in bytes, before truncation. */
  readonly length: number;
}

const ETH_P_ALL = 3;
const SO_TIMESTAMP = 29;
const PACKET_STATISTICS = 6;
/** Socket receive buffer size, which determines how far the reader can fall behind. */
const bufferBytes = 16 * 1024 * 1024;
/** Offsets in the buffer that holds struct msghdr and everything it points to (64-bit Linux layout). */
const at = { nameLength: 8, controlLength: 40, iovec: 56, name: 72, control: 96, data: 128 } as const;

/** Captures packets on all links in a network namespace. Keeps the namespace alive until closed. */
export class PacketCapture {
  readonly #fd: number;
  readonly #memory = sys.pinnedMemory(at.data + snapLength);

  /** If `ports` is non-empty, captures only TCP, UDP and SCTP on those ports. Throws KernelError. */
  constructor(netns: string, ports: readonly number[]) {
    // Protocol 0 keeps the socket from receiving anything until we attach the filter and bind it.
    this.#fd = inNetnsAt(netns, () => sys.socket(AF_PACKET, sys.SOCK_DGRAM | sys.SOCK_NONBLOCK, 0));
    try {
      if (ports.length > 0) sys.attachFilter(this.#fd, encodeBpf(portFilter(ports)));
      sys.setBufferSize(this.#fd, "receive", bufferBytes);
      sys.setsockopt(this.#fd, sys.SOL_SOCKET, SO_TIMESTAMP, 1);
      sys.bind(this.#fd, linkLayerAddress(0, ETH_P_ALL), "all links");
    } catch (error) {
      sys.close(this.#fd);
      throw error;
    }
    const { bytes, address } = this.#memory;
    for (const [field, value] of [
      [0, at.name],
      [16, at.iovec],
      [32, at.control],
      [at.iovec, at.data],
    ] as const)
      bytes.writeBigUInt64LE(address + BigInt(value), field);
    bytes.writeBigUInt64LE(1n, 24); // msg_iovlen
    bytes.writeBigUInt64LE(BigInt(snapLength), at.iovec + 8);
  }

  /** Returns the next queued packet, if any. Its buffers are reused by the next call. Throws KernelError. */
  next(): CapturedPacket | undefined {
    const { bytes } = this.#memory;
    bytes.writeUInt32LE(at.control - at.name, at.nameLength);
    bytes.writeBigUInt64LE(BigInt(at.data - at.control), at.controlLength);
    let length: number | undefined;
    try {
      length = sys.recvmsgNow(this.#fd, bytes, sys.MSG_TRUNC);
    } catch (error) {
      if (!isKernelError(error, "ENETDOWN")) throw error; // not fatal
    }
    if (length === undefined) return undefined;
    // The control message is a 16-byte header followed by a struct timeval.
    const time =
      Number(bytes.readBigInt64LE(at.control + 16)) * 1e6 + Number(bytes.readBigInt64LE(at.control + 24));
    return {
      time,
      from: bytes.subarray(at.name, at.control),
      data: bytes.subarray(at.data, at.data + Math.min(length, snapLength)),
      length,
    };
  }

  /** Returns the number of packets dropped due to a full buffer since the last call. Throws KernelError. */
  drops(): number {
    return sys.getsockopt(this.#fd, SOL_PACKET, PACKET_STATISTICS, 8).readUInt32LE(4);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return sys.closeAsync(this.#fd);
  }
}

/** Additional classic BPF opcodes: 16-bit loads, index register loads, and bit tests. */
const ops = {
  loadHalfAfterIndex: 0x48,
  setIndex: 0x01,
  indexFromIpv4: 0xb1,
  jumpIfSet: 0x45,
} as const;
/** SKF_AD_OFF + SKF_AD_PROTOCOL: the packet's EtherType. */
const etherType = 0xffff_f000;

/** Builds a BPF filter that matches the given ports. Packets must start at the IP header. */
function portFilter(ports: readonly number[]): readonly BpfInstruction[] {
  const [accept, drop] = [
    [bpf.return, 0, 0, snapLength],
    [bpf.return, 0, 0, 0],
  ] as const;
  const isOneOf = (values: readonly number[], then: BpfInstruction) =>
    values.flatMap((value): BpfInstruction[] => [[bpf.jumpIfEqual, 0, 1, value], then]);
  const hasPort = (protocolAt: number, findHeader: BpfInstruction): BpfInstruction[] => [
    [bpf.loadByte, 0, 0, protocolAt],
    [bpf.jumpIfEqual, 3, 0, 6],
    [bpf.jumpIfEqual, 2, 0, 17],
    [bpf.jumpIfEqual, 1, 0, 132],
    drop,
    findHeader,
    ...[0, 2].flatMap((offset): BpfInstruction[] => [
      [ops.loadHalfAfterIndex, 0, 0, offset],
      ...isOneOf(ports, accept),
    ]),
    drop,
  ];
  // Only the first fragment has ports.
  const ipv4: BpfInstruction[] = [
    [bpf.loadHalf, 0, 0, 6],
    [ops.jumpIfSet, 0, 1, 0x1fff],
    drop,
    ...hasPort(9, [ops.indexFromIpv4, 0, 0, 0]),
  ];
  return [
    [bpf.loadWord, 0, 0, etherType],
    [bpf.jumpIfEqual, 0, ipv4.length, 0x0800],
    ...ipv4,
    [bpf.jumpIfEqual, 1, 0, 0x86dd],
    drop,
    ...hasPort(6, [ops.setIndex, 0, 0, 40]),
  ];
}
