// Reads iptables state that the kernel exposes only through socket options. Layouts are from ip_tables.h,
// ip6_tables.h and ipset/ip_set.h in include/uapi/linux.

import type { Family } from "../../core/index.ts";
import { text } from "./netlink/wire.ts";
import { inNetnsAt } from "./netns.ts";
import * as sys from "./syscalls.ts";

const IPT_SO_GET_INFO = 64;
const IPT_SO_GET_ENTRIES = 65;
const SO_IP_SET = 83;
const IP_SET_OP_GET_BYINDEX = 7;
const IPSET_PROTOCOL_MIN = 6;
/** `verdictAt` is the offset of the verdict in a chain's last entry, which holds its policy. */
const families = {
  4: { domain: sys.AF_INET, level: 0, verdictAt: 112 + 32 },
  6: { domain: sys.AF_INET6, level: 41, verdictAt: 168 + 32 },
} as const;
const hooks = ["prerouting", "input", "forward", "output", "postrouting"] as const;
/** Offsets in struct ipt_getinfo and struct ipt_get_entries. Both start with the table's name. */
const infoAt = { hooks: 32, firstRules: 36, policies: 56, size: 80, end: 84 } as const;
const entriesAt = { size: 32, first: 40 } as const;
const dropVerdict = -1;

/** Returns the hooks where an iptables-legacy table has rules or a DROP policy. Throws KernelError. */
export function activeLegacyHooks(netns: string, family: Family, table: string): readonly string[] {
  const request = (length: number) => Buffer.concat([Buffer.from(table)], length);
  const info = query(netns, family, IPT_SO_GET_INFO, request(infoAt.end));
  const size = info.readUInt32LE(infoAt.size);
  const entries = request(entriesAt.first + size);
  entries.writeUInt32LE(size, entriesAt.size);
  query(netns, family, IPT_SO_GET_ENTRIES, entries);
  return hooks.filter((_, at) => {
    if ((info.readUInt32LE(infoAt.hooks) & (1 << at)) === 0) return false;
    const policy = info.readUInt32LE(infoAt.policies + 4 * at);
    const hasRules = info.readUInt32LE(infoAt.firstRules + 4 * at) !== policy;
    return (
      hasRules || entries.readInt32LE(entriesAt.first + policy + families[family].verdictAt) === dropVerdict
    );
  });
}

/** Returns the name of the ipset that iptables rules refer to by `index`. Throws KernelError. */
export function ipsetName(netns: string, index: number): string {
  const request = Buffer.alloc(40); // struct ip_set_req_get_set
  request.writeUInt32LE(IP_SET_OP_GET_BYINDEX, 0);
  request.writeUInt32LE(IPSET_PROTOCOL_MIN, 4);
  request.writeUInt16LE(index, 8);
  return text.read(query(netns, 4, SO_IP_SET, request).subarray(8));
}

/** The kernel overwrites `request` with its response. */
function query(netns: string, family: Family, option: number, request: Buffer): Buffer {
  const { domain, level } = families[family];
  using socket = sys.own(inNetnsAt(netns, () => sys.socket(domain, sys.SOCK_STREAM, 0)));
  return sys.getsockopt(socket.fd, level, option, request);
}
