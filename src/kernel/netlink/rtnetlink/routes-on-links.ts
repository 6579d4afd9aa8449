import { bpf, encodeBpf } from "../../bpf.ts";
import { headerSize } from "../message.ts";
import { RTM_DELROUTE, RTM_NEWNEIGH, RTM_NEWNETCONF, RTM_NEWROUTE } from "./protocol.ts";
import { RT_SCOPE_LINK } from "./route.ts";

/** Offsets in a message, bytes: the low bytes of nlmsg_len and nlmsg_type, rtm_dst_len, rtm_protocol and rtm_scope. */
const lengthAt = 0;
const typeAt = 4;
const prefixLengthAt = headerSize + 1;
const protocolAt = headerSize + 5;
const scopeAt = headerSize + 6;
/** Length of a netconf message about one setting: struct netconfmsg, and two attributes of 8 bytes. */
const oneSettingBytes = headerSize + 4 + 2 * 8;

/**
 * Returns a classic BPF program for a socket that listens to routes. It drops the notifications about routes by a
 * gateway, of which a router may have a million, unless the route is a default route or its protocol is one of
 * `protocols`. IPv6 routes have no scope, so only their protocol counts.
 *
 * It also drops two sorts of notifications that come with every new link and would only wake the thread: new neighbours,
 * and messages with all settings of a link (netconf). A message about one setting is shorter.
 */
export function routesOnLinks(protocols: readonly number[]): Buffer {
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
