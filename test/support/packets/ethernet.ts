import {
  addressToBytes,
  type MacAddress,
  macFromBytes,
  macToBytes,
  parseAddress,
} from "../../../src/core/index.ts";

export const broadcastMac = macFromBytes(Buffer.alloc(6, 0xff));

export interface FrameHeader {
  readonly from: MacAddress;
  readonly to: MacAddress;
  /** An 802.1Q tag. */
  readonly vlan?: number;
}

/** Wraps an IPv4 or IPv6 packet in an Ethernet frame. */
export function frame(hop: FrameHeader, packet: Buffer): Buffer {
  return ethernet(hop, packet.readUInt8(0) >> 4 === 4 ? 0x0800 : 0x86dd, packet);
}

/** ETH_P_ARP */
const etherTypeArp = 0x0806;

/** ARP packet fields (RFC 826). The hardware addresses are taken from the enclosing frame. */
export interface Arp {
  readonly operation: "request" | "reply";
  readonly sender: string;
  readonly target: string;
}

/** Builds an ARP frame. For a gratuitous ARP, set the target equal to the sender. */
export function arp(hop: FrameHeader, { operation, sender, target }: Arp): Buffer {
  const targetMac = operation === "request" ? Buffer.alloc(6) : macToBytes(hop.to);
  return ethernet(
    hop,
    etherTypeArp,
    Buffer.concat([
      Buffer.from([0, 1, 8, 0, 6, 4, 0, operation === "request" ? 1 : 2]), // Ethernet, IPv4, sizes
      macToBytes(hop.from),
      addressToBytes(parseAddress(sender)),
      targetMac,
      addressToBytes(parseAddress(target)),
    ]),
  );
}

/** Returns the sender IP of an ARP reply, or undefined for any other frame. */
export function arpReplySender(received: Buffer): string | undefined {
  if (received.length < 42 || received.readUInt16BE(12) !== etherTypeArp) return undefined;
  return received.readUInt16BE(20) === 2 ? [...received.subarray(28, 32)].join(".") : undefined;
}

function ethernet({ from, to, vlan }: FrameHeader, type: number, payload: Uint8Array): Buffer {
  const tag = vlan === undefined ? [] : [0x81, 0x00, vlan >> 8, vlan & 0xff];
  return Buffer.concat([
    macToBytes(to),
    macToBytes(from),
    Buffer.from([...tag, type >> 8, type & 0xff]),
    payload,
  ]);
}
