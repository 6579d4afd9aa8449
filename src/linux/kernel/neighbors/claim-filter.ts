import { addressToBytes, type Family, type IpAddress } from "../../../core/index.ts";
import { bpf, encodeBpf } from "../bpf.ts";
import { icmpv6, neighborAdvertisementType, neighborSolicitationType } from "./frames.ts";

/** From include/uapi/linux/filter.h. Loads relative to SKF_AD_OFF read frame metadata instead of data. */
const SKF_AD_OFF = -0x1000;
const SKF_AD_PKTTYPE = 4;
const SKF_AD_IFINDEX = 8;
/** Packet type for frames addressed to another host or an unknown VLAN (include/uapi/linux/if_packet.h). */
const PACKET_OTHERHOST = 3;

/** Byte offsets within an Ethernet frame. */
const arpSender = 28;
const arpTarget = 38;
const ipv6NextHeader = 20;
const icmpv6Type = 54;
const neighborTargetEnd = 74;

const wholeFrame = 0x4_0000;

/**
 * Maximum number of addresses per filter. When a filter is replaced, the old and new programs must fit in
 * net.core.optmem_max together. Before Linux 6.8 that is 20480 bytes, enough for 150 addresses. Filters are
 * also limited to 4096 instructions (BPF_MAXINSNS).
 */
const maxAddresses = 60;

/**
 * Builds a classic BPF program (a struct sock_filter array) for a packet socket bound to ARP or IPv6 on link
 * `index`. All `addresses` must belong to `family`.
 *
 * The filter only accepts frames that might claim one of the addresses, so unrelated traffic uses no CPU or
 * socket buffer space. With more than `maxAddresses` addresses, it accepts claims on any address.
 *
 * It also drops frames destined for the link's VLAN or macvlan sub-interfaces, which the socket would
 * otherwise receive.
 */
export function claimFilter(index: number, family: Family, addresses: readonly IpAddress[]): Buffer {
  const instructions: readonly Buffer[] = [
    instruction(bpf.loadWord, SKF_AD_OFF + SKF_AD_IFINDEX),
    ...dropUnless(index),
    instruction(bpf.loadByte, SKF_AD_OFF + SKF_AD_PKTTYPE),
    instruction(bpf.jumpIfEqual, PACKET_OTHERHOST, 0, 1),
    reject,
    ...(family === 4 ? arpFilter(addresses) : ndpFilter(addresses)),
  ];
  return Buffer.concat(instructions);
}

function arpFilter(addresses: readonly IpAddress[]): readonly Buffer[] {
  if (addresses.length > maxAddresses) return [pass];
  const anyOf = addresses.flatMap((address) => passIf(wordOf(address, 0)));
  return [
    instruction(bpf.loadWord, arpSender),
    ...anyOf,
    ...dropUnless(0),
    instruction(bpf.loadWord, arpTarget),
    ...anyOf,
    reject,
  ];
}

function ndpFilter(addresses: readonly IpAddress[]): readonly Buffer[] {
  const types = [neighborSolicitationType, neighborAdvertisementType];
  const checks =
    addresses.length > maxAddresses
      ? [instruction(bpf.loadByte, icmpv6Type), ...types.flatMap(passIf)]
      : // Match only the last 4 bytes, where on-link addresses differ. The listener checks the rest.
        [
          instruction(bpf.loadWord, neighborTargetEnd),
          ...addresses.flatMap((address) => passIf(wordOf(address, 12))),
        ];
  return [instruction(bpf.loadByte, ipv6NextHeader), ...dropUnless(icmpv6), ...checks, reject];
}

function wordOf(address: IpAddress, offset: number): number {
  return Buffer.from(addressToBytes(address)).readUInt32BE(offset);
}

function instruction(code: number, k: number, ifTrue = 0, ifFalse = 0): Buffer {
  return encodeBpf([[code, ifTrue, ifFalse, k]]);
}

const pass = instruction(bpf.return, wholeFrame);
const reject = instruction(bpf.return, 0);

/**
 * Accepts the frame on a match. Each check has its own return instruction, because BPF can jump at most 255
 * instructions.
 */
function passIf(value: number): readonly Buffer[] {
  return [instruction(bpf.jumpIfEqual, value, 0, 1), pass];
}

/** Rejects the frame unless the loaded value is `value`. */
function dropUnless(value: number): readonly Buffer[] {
  return [instruction(bpf.jumpIfEqual, value, 1, 0), reject];
}
