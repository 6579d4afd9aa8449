import { compact, type Family, type IpAddress, type Prefix, prefixOf } from "../../../../core/index.ts";
import { attribute, attributes } from "../attributes.ts";
import type { NetlinkMessage, NetlinkRequest } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { enumerated, ipAddress, padding, struct, text, u8, u16, u32, type Value } from "../wire.ts";
import { familyFromNumber, RTM_DELRULE, RTM_GETRULE, RTM_NEWRULE, unspecifiedAddress } from "./protocol.ts";

/** FR_ACT_* from include/uapi/linux/fib_rules.h. */
const ruleAction = enumerated(u8, {
  unspecified: 0,
  lookup: 1,
  goto: 2,
  nop: 3,
  blackhole: 6,
  unreachable: 7,
  prohibit: 8,
});

/** struct fib_rule_hdr from include/uapi/linux/fib_rules.h. */
const fibRuleHeader = struct({
  family: u8,
  destinationLength: u8,
  sourceLength: u8,
  tos: u8,
  table: u8,
  reserved: padding(2),
  action: ruleAction,
  flags: u32,
});

const portRange = struct({ first: u16, last: u16 });

/** FRA_* from include/uapi/linux/fib_rules.h. */
const ruleAttributes = attributes({
  to: attribute(1, ipAddress),
  from: attribute(2, ipAddress),
  iif: attribute(3, text),
  goto: attribute(4, u32),
  priority: attribute(6, u32),
  mark: attribute(10, u32),
  suppressPrefixLength: attribute(14, u32),
  table: attribute(15, u32),
  mask: attribute(16, u32),
  oif: attribute(17, text),
  l3mdev: attribute(19, u8),
  protocol: attribute(21, u8),
  ipProtocol: attribute(22, u8),
  sourcePorts: attribute(23, portRange),
  destinationPorts: attribute(24, portRange),
});

/** The FRA_SUPPRESS_PREFIXLEN value that the kernel reports when the option is unset. */
const suppressNothing = 0xffffffff;

/** A policy routing rule, which selects a routing table for matching packets. */
export interface RoutingRule {
  readonly family: Family;
  /** The kernel evaluates rules in ascending order of priority. */
  readonly priority?: number | undefined;
  readonly action?: Value<typeof ruleAction> | undefined;
  readonly table?: number | undefined;
  /** Source prefix to match. */
  readonly from?: Prefix | undefined;
  /** Destination prefix to match. */
  readonly to?: Prefix | undefined;
  /** Name of the incoming link. */
  readonly iif?: string | undefined;
  /** Name of the outgoing link. */
  readonly oif?: string | undefined;
  readonly tos?: number | undefined;
  /** Firewall mark to match, after applying `mask` (default: all bits). */
  readonly mark?: number | undefined;
  readonly mask?: number | undefined;
  /** IP protocol to match (IPPROTO_*). */
  readonly ipProtocol?: number | undefined;
  readonly sourcePorts?: Value<typeof portRange> | undefined;
  readonly destinationPorts?: Value<typeof portRange> | undefined;
  /** Ignore routes whose prefix length is at most this value. */
  readonly suppressPrefixLength?: number | undefined;
  /** Priority of the rule to jump to, for the `goto` action. */
  readonly goto?: number | undefined;
  /** If 1, uses the routing table of the packet's VRF. */
  readonly l3mdev?: number | undefined;
  /** RTPROT_*: the origin of the rule. */
  readonly protocol?: number | undefined;
  /** Rule flags (FIB_RULE_*). */
  readonly flags?: number | undefined;
}

/** Decodes RTM_NEWRULE or RTM_DELRULE for IPv4 and IPv6; returns undefined for other messages. */
export function decodeRule(message: NetlinkMessage): RoutingRule | undefined {
  if (message.type !== RTM_NEWRULE && message.type !== RTM_DELRULE) return undefined;
  const header = fibRuleHeader.read(message.payload);
  const family = familyFromNumber(header.family);
  if (family === undefined) return undefined;
  const found = ruleAttributes.read(message.payload.subarray(fibRuleHeader.size));
  const { from, to, table, suppressPrefixLength: suppress, ...rest } = found;
  const prefix = (address: IpAddress | undefined, length: number) =>
    address === undefined && length === 0
      ? undefined
      : prefixOf(address ?? unspecifiedAddress(family), length);
  return compact({
    ...rest,
    family,
    priority: found.priority ?? 0, // the kernel omits priority 0, used by the local table rule
    action: header.action,
    table: table ?? header.table,
    flags: header.flags,
    tos: header.tos === 0 ? undefined : header.tos,
    from: prefix(from, header.sourceLength),
    to: prefix(to, header.destinationLength),
    suppressPrefixLength: suppress === suppressNothing ? undefined : suppress,
  });
}

const ruleDump: NetlinkRequest = {
  type: RTM_GETRULE,
  flags: 0,
  call: "RTM_GETRULE",
  object: "rules",
  body: (writer) => writer.zeros(fibRuleHeader.size), // all families
};

/** Returns the rules in the socket's namespace, ordered by family and priority. Throws KernelError. */
export function listRules(socket: NetlinkSocket): RoutingRule[] {
  return socket.dump(ruleDump, decodeRule);
}
