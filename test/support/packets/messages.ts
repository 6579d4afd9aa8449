import type { Family } from "../../../src/core/index.ts";

/** An IP payload. Its checksum is filled in when the packet is built. */
export interface IpPayload {
  readonly kind: "udp" | "tcp" | "icmp" | "other";
  /** The IP protocol number (IPPROTO_*). */
  readonly protocol: number;
  readonly bytes: Uint8Array;
  /** Byte offset of the checksum field. If unset, the bytes are sent unchanged. */
  readonly checksumAt?: number;
}

/** A UDP datagram (RFC 768). */
export function udp(sourcePort: number, targetPort: number, content: string | Uint8Array): IpPayload {
  const data = typeof content === "string" ? Buffer.from(content) : content;
  const header = Buffer.alloc(8);
  header.writeUInt16BE(sourcePort, 0);
  header.writeUInt16BE(targetPort, 2);
  header.writeUInt16BE(header.length + data.length, 4);
  return { kind: "udp", protocol: 17, bytes: Buffer.concat([header, data]), checksumAt: 6 };
}

/** Encapsulates a frame in VXLAN, using a source port that weft's own tunnels could use. */
export function vxlan(vni: number, frame: Uint8Array): IpPayload {
  return udp(1000, vxlanPort, vxlanPayload(vni, frame));
}

/** Builds the UDP payload of a VXLAN packet (RFC 7348 §5). */
export function vxlanPayload(vni: number, frame: Uint8Array): Buffer {
  const header = Buffer.alloc(8);
  header[0] = 0x08; // the VNI is valid
  header.writeUIntBE(vni, 4, 3);
  return Buffer.concat([header, frame]);
}

export const vxlanPort = 4789;

/** TCP header flags (RFC 9293 §3.1). */
const tcpFlags = { fin: 1, syn: 2, rst: 4, psh: 8, ack: 16 } as const;

export type TcpFlag = keyof typeof tcpFlags;

/** Builds an arbitrary TCP segment, independent of any connection state. */
export function tcp(
  sourcePort: number,
  targetPort: number,
  flags: readonly TcpFlag[],
  text: string,
  { sequence = 1000, acknowledges = 0 } = {},
): IpPayload {
  const header = Buffer.alloc(20);
  header.writeUInt16BE(sourcePort, 0);
  header.writeUInt16BE(targetPort, 2);
  header.writeUInt32BE(sequence, 4);
  header.writeUInt32BE(acknowledges, 8);
  header[12] = 5 << 4; // data offset in words
  header[13] = flags.reduce((bits, flag) => bits | tcpFlags[flag], 0);
  header.writeUInt16BE(65_535, 14);
  return { kind: "tcp", protocol: 6, bytes: Buffer.concat([header, Buffer.from(text)]), checksumAt: 16 };
}

/** Builds an ICMP or ICMPv6 message (RFC 792, RFC 4443). `rest` is everything after the checksum. */
export function icmp(family: Family, type: number, code: number, rest: Uint8Array): IpPayload {
  const bytes = Buffer.concat([Buffer.from([type, code, 0, 0]), rest]);
  return { kind: "icmp", protocol: family === 4 ? 1 : 58, bytes, checksumAt: 2 };
}

export function echoRequest(family: Family, text: string, id = 77): IpPayload {
  const rest = Buffer.concat([Buffer.from([id >> 8, id & 0xff, 0, 1]), Buffer.from(text)]);
  return icmp(family, family === 4 ? 8 : 128, 0, rest);
}

/** Builds an ICMP port unreachable error that quotes `packet`, followed by `text`. */
export function portUnreachable(family: Family, packet: Uint8Array, text = ""): IpPayload {
  const rest = Buffer.concat([Buffer.alloc(4), packet, Buffer.from(text)]);
  return family === 4 ? icmp(4, 3, 3, rest) : icmp(6, 1, 4, rest);
}
