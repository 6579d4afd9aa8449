// Test-only requests and flags, used to compare against iproute2 captures and populate kernel tables.
import { addressPart, lengthOf, type MacAddress } from "../../../../../src/core/index.ts";
import {
  type NetlinkRequest,
  NLM_F_APPEND,
  NLM_F_CREATE,
  NLM_F_EXCL,
  NLM_F_REPLACE,
} from "../../../../../src/linux/kernel/netlink/index.ts";
import {
  addAddress,
  type FdbEntry,
  fibRuleHeader,
  type LinkAddress,
  type Neighbor,
  type RoutingRule,
  RT_TABLE_MAIN,
  RTM_DELRULE,
  RTM_NEWRULE,
  replaceFdbEntry,
  replaceNeighbor,
  ruleAttributes,
} from "../../../../../src/linux/kernel/netlink/rtnetlink/index.ts";
import { familyNumber } from "../../../../../src/linux/kernel/netlink/rtnetlink/protocol.ts";

/** Constants from include/uapi/linux. */
export const FIB_RULE_INVERT = 0x2;
export const IFA_F_SECONDARY = 0x01;
export const IFA_F_PERMANENT = 0x80;
export const IFA_F_NOPREFIXROUTE = 0x200;
export const IFF_LOWER_UP = 0x10000;
export const VLAN_FLAG_REORDER_HDR = 0x1;
export const MACVLAN_FLAG_NOPROMISC = 1;
export const NUD_REACHABLE = 0x02;
export const NTF_EXT_LEARNED = 0x10;
export const RT_TABLE_LOCAL = 255;
export const RTPROT_BOOT = 3;
export const RTNH_F_ONLINK = 4;
export const RTNH_F_LINKDOWN = 16;

/** The MAC address of a VXLAN link's default FDB entry. */
export const defaultFdbMac = "00:00:00:00:00:00" as MacAddress; // parseMac rejects the all-zero address

/** Adds an address, or changes its flags, lifetimes and metric. */
export function replaceAddress(address: LinkAddress): NetlinkRequest {
  return { ...addAddress(address), flags: NLM_F_CREATE | NLM_F_REPLACE };
}

/** Adds a neighbor entry. Fails with EEXIST if the address already has one. */
export function addNeighbor(neighbor: Neighbor): NetlinkRequest {
  return { ...replaceNeighbor(neighbor), flags: NLM_F_CREATE | NLM_F_EXCL };
}

/** Adds an FDB entry. Fails with EEXIST if the MAC address already has one. */
export function addFdbEntry(entry: FdbEntry): NetlinkRequest {
  return { ...replaceFdbEntry(entry), flags: NLM_F_CREATE | NLM_F_EXCL };
}

/** Appends a remote destination to the {@link defaultFdbMac} entry. */
export function appendFdbEntry(entry: FdbEntry): NetlinkRequest {
  return { ...replaceFdbEntry(entry), flags: NLM_F_CREATE | NLM_F_APPEND };
}

function ruleRequest(call: string, type: number, flags: number, rule: RoutingRule): NetlinkRequest {
  const isCreate = type === RTM_NEWRULE;
  const { family, action, table, from, to, tos, flags: ruleFlags, ...rest } = rule;
  const isLookup = action === undefined || action === "lookup";
  const number = table ?? (isCreate && isLookup && rest.l3mdev !== 1 ? RT_TABLE_MAIN : 0);
  return {
    type,
    flags,
    call,
    object: `rule ${rule.priority ?? ""} of IPv${family}`,
    body(writer) {
      fibRuleHeader.write(writer, {
        family: familyNumber(family),
        destinationLength: to === undefined ? 0 : lengthOf(to),
        sourceLength: from === undefined ? 0 : lengthOf(from),
        tos: tos ?? 0,
        table: number < 256 ? number : 0,
        action: action ?? (isCreate ? "lookup" : "unspecified"),
        flags: ruleFlags ?? 0,
      });
      ruleAttributes.write(writer, {
        ...rest,
        from: from === undefined ? undefined : addressPart(from),
        to: to === undefined ? undefined : addressPart(to),
        table: number < 256 ? undefined : number,
      });
    },
  };
}

/** Builds an RTM_NEWRULE request. Fails with EEXIST if an identical rule exists. */
export function addRule(rule: RoutingRule): NetlinkRequest {
  return ruleRequest("RTM_NEWRULE", RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, rule);
}

/** Builds an RTM_DELRULE request for the first rule matching the given fields (ENOENT if none). */
export function deleteRule(rule: RoutingRule): NetlinkRequest {
  return ruleRequest("RTM_DELRULE", RTM_DELRULE, 0, rule);
}
