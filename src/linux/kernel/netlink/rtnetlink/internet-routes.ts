import { bpf, encodeBpf } from "../../bpf.ts";
import { headerSize, type NetlinkMessage } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { RTM_DELROUTE, RTM_NEWROUTE } from "./protocol.ts";
import { decodeRoute, type Route, RTM_F_CLONED, routeQuery } from "./route.ts";

// Filters out Internet routes, meaning routes to public destinations that were learned over BGP. A router may
// have a million of them, so they are skipped without being fully decoded.

/** RTPROT_ZEBRA, RTPROT_BIRD and RTPROT_BGP from include/uapi/linux/rtnetlink.h. */
const bgpProtocols = [11, 12, 186];
/** First octets of the private address ranges (RFC 1918, RFC 6598, RFC 4193). */
const privateBytes = [10, 100, 172, 192, 0xfc, 0xfd];

/** Offset of the low byte of nlmsg_type in a message. */
const typeAt = 4;
/** Payload offsets of rtm_dst_len, rtm_protocol and the RTA_DST value, which follows RTA_TABLE. */
const prefixLengthAt = 1;
const protocolAt = 5;
const destinationAt = 12 + 8 + 4;

function isInternetRoute({ payload }: NetlinkMessage): boolean {
  return (
    bgpProtocols.includes(payload[protocolAt] ?? 0) &&
    payload[prefixLengthAt] !== 0 &&
    !privateBytes.includes(payload[destinationAt] ?? 0)
  );
}

/** Returns the routes in all tables, excluding Internet routes learned over BGP. Throws KernelError. */
export function listSiteRoutes(socket: NetlinkSocket): Route[] {
  const decode = (message: NetlinkMessage) => (isInternetRoute(message) ? undefined : decodeRoute(message));
  return ([4, 6] as const)
    .flatMap((family) => socket.dump(routeQuery({ family }), decode))
    .filter(({ flags = 0 }) => (flags & RTM_F_CLONED) === 0);
}

/** Returns a classic BPF filter that drops notifications about Internet routes learned over BGP. */
export function siteRoutesFilter(): Buffer {
  const pass = [bpf.return, 0, 0, 0xffff_ffff] as const;
  const passUnless = (at: number, values: readonly number[]) => [
    [bpf.loadByte, 0, 0, at] as const,
    ...values.map((value, index) => [bpf.jumpIfEqual, values.length - index, 0, value] as const),
    pass,
  ];
  const passIf = (at: number, values: readonly number[]) => [
    [bpf.loadByte, 0, 0, at] as const,
    ...values.flatMap((value) => [[bpf.jumpIfEqual, 0, 1, value] as const, pass]),
  ];
  return encodeBpf([
    ...passUnless(typeAt, [RTM_NEWROUTE, RTM_DELROUTE]),
    ...passUnless(headerSize + protocolAt, bgpProtocols),
    ...passIf(headerSize + prefixLengthAt, [0]),
    ...passIf(headerSize + destinationAt, privateBytes),
    [bpf.return, 0, 0, 0],
  ]);
}
