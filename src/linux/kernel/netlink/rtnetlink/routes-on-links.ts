import { bpf, encodeBpf } from "../../bpf.ts";
import { headerSize } from "../message.ts";
import { RTM_DELROUTE, RTM_NEWNEIGH, RTM_NEWNETCONF, RTM_NEWROUTE } from "./protocol.ts";
import { RT_SCOPE_LINK } from "./route.ts";

/** Message offsets of nlmsg_len and nlmsg_type (low bytes), rtm_dst_len, rtm_protocol and rtm_scope. */
const lengthAt = 0;
const typeAt = 4;
const prefixLengthAt = headerSize + 1;
const protocolAt = headerSize + 5;
const scopeAt = headerSize + 6;
/** Length of a single-setting netconf message: struct netconfmsg plus two 8-byte attributes. */
const oneSettingBytes = headerSize + 4 + 2 * 8;

/**
 * Returns a classic BPF filter that drops irrelevant rtnetlink notifications:
 *
 * - Gateway routes, of which a router may have a million. IPv6 routes have no scope, so they all count
 *  as gateway routes. Default routes and routes with one of `protocols` are kept.
 * - New neighbors and full netconf messages, which the kernel sends for every new link.
 */
export function onLinkRouteFilter(protocols: readonly number[]): Buffer {
  const pass = [bpf.return, 0, 0, 0xffff_ffff] as const;
  const drop = [bpf.return, 0, 0, 0] as const;
  return encodeBpf([
    [bpf.loadByte, 0, 0, typeAt],
    [bpf.jumpIfEqual, 0, 1, RTM_NEWNEIGH],
    drop,
    [bpf.jumpIfEqual, 0, 4, RTM_NEWNETCONF],
    [bpf.loadByte, 0, 0, lengthAt],
    [bpf.jumpIfEqual, 0, 1, oneSettingBytes],
    pass,
    drop,
    [bpf.loadByte, 0, 0, typeAt],
    [bpf.jumpIfEqual, 2, 0, RTM_NEWROUTE],
    [bpf.jumpIfEqual, 1, 0, RTM_DELROUTE],
    pass,
    [bpf.loadByte, 0, 0, scopeAt],
    [bpf.jumpIfEqual, 0, 1, RT_SCOPE_LINK],
    pass,
    [bpf.loadByte, 0, 0, prefixLengthAt],
    [bpf.jumpIfEqual, 0, 1, 0],
    pass,
    [bpf.loadByte, 0, 0, protocolAt],
    ...protocols.flatMap((protocol) => [[bpf.jumpIfEqual, 0, 1, protocol] as const, pass]),
    drop,
  ]);
}
