import { compact, type Family, type IpAddress, type Prefix, prefixOf } from "../../../core/index.ts";
import { type Attributes, attribute, attributes } from "../attributes.ts";
import type { NetlinkMessage, NetlinkRequest } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { enumerated, ipAddress, padding, struct, text, u8, u16, u32, type Value } from "../wire.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import {
  familyFromNumber,
  familyNumber,
  RTM_DELRULE,
  RTM_GETRULE,
  RTM_NEWRULE,
  unspecifiedAddress,
} from "./protocol.ts";

/** FR_ACT_* of include/uapi/linux/fib_rules.h. */
const ruleAction = enumerated(u8, {
  unspecified: 0,
  lookup: 1,
  goto: 2,
  nop: 3,
  blackhole: 6,
  unreachable: 7,
  prohibit: 8,
});

/** struct fib_rule_hdr of include/uapi/linux/fib_rules.h. */
export const fibRuleHeader = struct({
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

/** FRA_* of include/uapi/linux/fib_rules.h. */
export const ruleAttributes = attributes({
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

/**
 * The value of FRA_SUPPRESS_PREFIXLEN that suppresses nothing. The kernel reports it for every rule without this
 * option.
 */
const suppressNothing = 0xffffffff;

/** A rule of policy routing: it selects packets and the routing table for them. */
export interface Rule {
  readonly family: Family;
  /** The kernel evaluates rules in ascending order of priority. */
  readonly priority?: number | undefined;
  readonly action?: Value<typeof ruleAction> | undefined;
  readonly table?: number | undefined;
  /** Prefix of the packet's source address. */
  readonly from?: Prefix | undefined;
  /** Prefix of the packet's destination address. */
  readonly to?: Prefix | undefined;
  /** Name of the incoming link. */
  readonly iif?: string | undefined;
  /** Name of the outgoing link. */
  readonly oif?: string | undefined;
  readonly tos?: number | undefined;
  /** Firewall mark, compared under `mask`. All bits are compared when `mask` is absent. */
  readonly mark?: number | undefined;
  readonly mask?: number | undefined;
  /** IPPROTO_*. */
  readonly ipProtocol?: number | undefined;
  readonly sourcePorts?: Value<typeof portRange> | undefined;
  readonly destinationPorts?: Value<typeof portRange> | undefined;
  /** Ignore routes whose prefix length is at most this value. */
  readonly suppressPrefixLength?: number | undefined;
  /** For the action `goto`: priority of the rule with which the kernel continues. */
  readonly goto?: number | undefined;
  /** 1: use the table of the VRF to which the packet belongs. */
  readonly l3mdev?: number | undefined;
  /** RTPROT_*: the origin of the rule. */
  readonly protocol?: number | undefined;
  /** FIB_RULE_*. */
  readonly flags?: number | undefined;
}

/** Decodes RTM_NEWRULE or RTM_DELRULE for IPv4 and IPv6; returns undefined for other messages. */
export function decodeRule(message: NetlinkMessage): Rule | undefined {
  if (message.type !== RTM_NEWRULE && message.type !== RTM_DELRULE) return undefined;
  const header = fibRuleHeader.read(message.payload);
  const family = familyFromNumber(header.family);
  if (family === undefined) return undefined;
  return ruleFrom(header, family, ruleAttributes.read(message.payload.subarray(fibRuleHeader.size)));
}

function ruleFrom(
  header: Value<typeof fibRuleHeader>,
  family: Family,
  found: Attributes<typeof ruleAttributes>,
): Rule {
  const { from, to, table, suppressPrefixLength: suppress, ...rest } = found;
  const prefix = (address: IpAddress | undefined, length: number) =>
    address === undefined && length === 0
      ? undefined
      : prefixOf(address ?? unspecifiedAddress(family), length);
  return compact({
    ...rest,
    family,
    priority: found.priority ?? 0, // the kernel omits priority 0, which the rule for the local table has
    action: header.action,
    table: table ?? header.table,
    flags: header.flags,
    tos: header.tos === 0 ? undefined : header.tos,
    from: prefix(from, header.sourceLength),
    to: prefix(to, header.destinationLength),
    suppressPrefixLength: suppress === suppressNothing ? undefined : suppress,
  });
}

function ruleDump(family: Family | undefined): NetlinkRequest {
  return {
    type: RTM_GETRULE,
    flags: 0,
    call: "RTM_GETRULE",
    object: "rules",
    body: (writer) =>
      fibRuleHeader.write(writer, {
        family: familyNumber(family),
        destinationLength: 0,
        sourceLength: 0,
        tos: 0,
        table: 0,
        action: "unspecified",
        flags: 0,
      }),
  };
}

/**
 * Selects the rules that {@link listRules} returns. An absent member matches everything. The kernel itself filters only
 * by family.
 */
export interface RuleFilter {
  readonly family?: Family | undefined;
  readonly table?: number | undefined;
  readonly protocol?: number | undefined;
}

/** Returns the rules in the socket's namespace, ordered by family and priority. Throws KernelError. */
export function listRules(socket: NetlinkSocket, filter: RuleFilter = {}): Rule[] {
  const request = ruleDump(filter.family);
  return dumpFiltered(socket, {
    narrow: request,
    wide: request,
    decode: decodeRule,
    wanted: (rule) =>
      (filter.table === undefined || rule.table === filter.table) &&
      (filter.protocol === undefined || rule.protocol === filter.protocol),
  });
}
