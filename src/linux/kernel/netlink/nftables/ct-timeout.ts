// A `ct timeout` object replaces all of a connection's conntrack timeouts, for as long as both exist. The kernel
// fills in the states that the object omits from the namespace's sysctls, once, when it creates the object.

import { attribute, attributes, nested } from "../attributes.ts";
import { NLM_F_CREATE, splitNfgenmsg } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { text, u8, u32be } from "../wire.ts";
import type { Change } from "./commit.ts";
import { describe, request, type TableName } from "./protocol.ts";

/** TCP timeouts in seconds. Each key is the end of the name of a `nf_conntrack_tcp_timeout_*` sysctl. */
export type TcpTimeouts = Readonly<Record<string, number | undefined>>;

export const NFT_OBJECT_CT_TIMEOUT = 7;
const IPPROTO_TCP = 6;

/** Codec for the CTA_TIMEOUT_TCP_* attributes that have a sysctl (linux/netfilter/nfnetlink_cttimeout.h). */
const tcpStates = attributes({
  syn_sent: attribute(1, u32be),
  syn_recv: attribute(2, u32be),
  established: attribute(3, u32be),
  fin_wait: attribute(4, u32be),
  close_wait: attribute(5, u32be),
  last_ack: attribute(6, u32be),
  time_wait: attribute(7, u32be),
  close: attribute(8, u32be),
  max_retrans: attribute(10, u32be),
  unacknowledged: attribute(11, u32be),
});

/** Codec for the NFTA_OBJ_* attributes, with NFTA_CT_TIMEOUT_* as the data. */
const objectAttributes = attributes({
  table: attribute(1, text),
  name: attribute(2, text),
  type: attribute(3, u32be),
  data: nested(4, attributes({ protocol: attribute(2, u8), timeouts: nested(3, tcpStates) })),
});

export function addTcpTimeouts(table: TableName, name: string, timeouts: TcpTimeouts): Change {
  const data = { protocol: IPPROTO_TCP, timeouts };
  return request({
    call: "NFT_MSG_NEWOBJ",
    family: table.family,
    flags: NLM_F_CREATE,
    object: describe("ct timeout", table, name),
    codec: objectAttributes,
    value: { table: table.table, name, type: NFT_OBJECT_CT_TIMEOUT, data },
  });
}

/** Returns the `ct timeout` objects of one table or all, including the states that the kernel filled in. */
export function listTcpTimeouts(socket: NetlinkSocket, table?: TableName): readonly [string, TcpTimeouts][] {
  const call = request({
    call: "NFT_MSG_GETOBJ",
    family: table?.family,
    object: "ct timeouts",
    codec: objectAttributes,
    value: { table: table?.table, type: NFT_OBJECT_CT_TIMEOUT },
  });
  return socket.dump(call, (message): [string, TcpTimeouts] => {
    const { name = "", data } = objectAttributes.read(splitNfgenmsg(message).attributes);
    return [name, data?.timeouts ?? {}];
  });
}
