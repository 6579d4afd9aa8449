// A sample stands for a flow's other packets only if the host's rules treat them all alike. Other firewalls'
// rules pass that test if they use only expressions that are known to be constant for a flow, or if they can't
// match the packets that get cached. Anything unknown pauses the fast path.

import { groupBy, protocolNumbers } from "../../core/index.ts";
import {
  cacheMark,
  calledChain,
  chainsFrom,
  expressionName,
  isOwnTable,
  sampleMark,
  tableName,
  traceTablePrefix,
} from "../../linux/kernel/index.ts";
import {
  attribute,
  attributes,
  bytes,
  type NetlinkSocket,
  nftables,
} from "../../linux/kernel/netlink/index.ts";

/** Returns a chain whose rules may need to see every forwarded packet, such as `inet weft user`. Throws KernelError. */
export function findPerPacketChain(socket: NetlinkSocket): string | undefined {
  if (nftables.listRules(socket, { family: "inet", table: tableName }, "user").length > 0)
    return `inet ${tableName} user`;
  for (const name of nftables.listTables(socket)) {
    if (isOwnTable(name.table) || name.table.startsWith(traceTablePrefix) || name.family === "arp") continue;
    const rules = forwardingRules(nftables.listChains(socket, name), nftables.listRules(socket, name));
    const rule = rules.find((one) => !onlyLogs(one) && !isConstant(one));
    if (rule !== undefined) return `${rule.family} ${rule.table} ${rule.chain}`;
  }
  return undefined;
}

/** Returns the rules of a table that can match a forwarded packet of an established TCP connection. */
function forwardingRules(
  chains: readonly nftables.Chain[],
  rules: readonly nftables.Rule[],
): readonly nftables.Rule[] {
  const byChain = groupBy(
    rules.filter((rule) => !excludesCachedPackets(rule)),
    ({ chain }) => chain,
  );
  const rulesOf = (chain: string) => byChain.get(chain) ?? [];
  const reachedFrom = (roots: readonly nftables.Chain[]) =>
    roots.flatMap(({ chain }) => [...chainsFrom(chain, rulesOf)]).flatMap(rulesOf);
  const direct = reachedFrom(
    chains.filter(({ hook }) => hook?.type === "filter" && hook.hook !== "input" && hook.hook !== "output"),
  );
  const usesMap = direct.some(({ expressions }) =>
    expressions.some((one) => one.kind === "lookup" && one.into !== undefined),
  );
  if (!usesMap) return direct;
  // Assume that a verdict map leads to the chains that no rule jumps to.
  const called = new Set(rules.map(calledChain));
  return [
    ...direct,
    ...reachedFrom(chains.filter(({ hook, chain }) => hook === undefined && !called.has(chain))),
  ];
}

/** The TCP flags' offset and SYN bit (RFC 9293 §3.1), and the `established` bit of a conntrack state. */
const [flagsOffset, syn, established] = [13, 0x02, 0x02];
const otherProtocols = ["match udp", "match icmp", "match icmp6", "target TCPMSS"];

/** Whether a rule requires another protocol, the SYN flag, or a conntrack state other than `established`. */
function excludesCachedPackets({ family, expressions }: nftables.Rule): boolean {
  return expressions.some((load, at) => {
    const name = expressionName(load);
    // See struct xt_tcp and struct xt_conntrack_mtinfo3 in include/uapi/linux/netfilter.
    const info = extensionInfo(load);
    if (name === "match tcp") return info[10] === syn && info[11] === 0;
    if (name === "match conntrack")
      return info[146] === 1 && info[148] === 0 && (info.readUInt8(150) & established) === 0;

    const [next, last] = [expressions[at + 1], expressions[at + 2]];
    const test = next?.kind === "mask" ? last : next;
    if (test?.kind !== "cmp") return otherProtocols.includes(name);
    const equals = test.op === "==" ? firstByte(test.value) : undefined;
    const anyOf =
      next?.kind === "mask" && test.op === "!=" && firstByte(test.value) === 0
        ? firstByte(next.mask)
        : undefined;
    // Loading conntrack in a bridge table tracks connections that weft's rules can't offload.
    if (load.kind === "ct")
      return (
        family !== "bridge" && load.key === "state" && anyOf !== undefined && (anyOf & established) === 0
      );
    const field =
      load.kind === "payload" && load.length === 1
        ? `${load.base} ${load.offset}`
        : load.kind === "meta" && load.key;
    if (field === `transport ${flagsOffset}`) return (equals ?? anyOf) === syn;
    return (
      (field === "l4proto" || field === "network 9") && equals !== undefined && equals !== protocolNumbers.tcp
    );
  });
}

function onlyLogs({ expressions }: nftables.Rule): boolean {
  const last = expressions.at(-1);
  return last !== undefined && ["log", "target LOG", "target NFLOG"].includes(expressionName(last));
}

const words = (text: string, prefix = "") => text.split(" ").map((word) => prefix + word);
const constantExpressions = new Set([
  ...words("cmp range mask bitwise byteorder immediate lookup jhash hash fib rt xfrm"),
  ...words("verdict reject counter log notrack meta-set ct-set payload-set"),
  ...words("tcp multiport iprange addrtype set mac physdev pkttype devgroup rpfilter policy", "match "),
  ...words("conntrack state connmark comment dscp tos ttl hl rt frag hbh dst ipv6header", "match "),
  ...words("REJECT MARK CONNMARK CT NOTRACK CLASSIFY DSCP TOS TTL HL", "target "),
]);

function isConstant({ family, expressions }: nftables.Rule): boolean {
  // A sample differs from other packets in its mark.
  const ignoresSamples = (mask: Buffer) => (mask.readUInt32LE() & (sampleMark | cacheMark)) === 0;
  return expressions.every((one, at) => {
    switch (one.kind) {
      case "meta": {
        if (one.key !== "mark") return one.key !== "length" && one.key !== "random";
        const [next, last] = [expressions[at + 1], expressions[at + 2]];
        return (
          next?.kind === "mask" &&
          (last?.kind === "meta-set" || ignoresSamples(Buffer.from(next.mask, "hex")))
        );
      }
      case "ct":
        return family !== "bridge" && !["packets", "bytes", "avgpkt"].includes(one.key);
      case "payload":
        return isFlowField(one);
      default: {
        const name = expressionName(one);
        return name === "match mark"
          ? ignoresSamples(extensionInfo(one).subarray(4))
          : constantExpressions.has(name);
      }
    }
  });
}

/** True for addresses, ports, flags and the like, as opposed to lengths, sequence numbers and data. */
function isFlowField({ base, offset, length }: Extract<nftables.Expression, { kind: "payload" }>): boolean {
  const isWithin = (from: number, to: number) => offset >= from && offset + length <= to;
  if (base === "link") return isWithin(0, 18);
  if (base === "network") return isWithin(0, 2) || isWithin(6, 40);
  return base === "transport" && (isWithin(0, 4) || isWithin(flagsOffset, flagsOffset + 1));
}

const firstByte = (hex: string) => Number.parseInt(hex.slice(0, 2), 16);

/** NFTA_MATCH_INFO in include/uapi/linux/netfilter/nf_tables_compat.h. */
const extension = attributes({ info: attribute(3, bytes) });

/** Returns the arguments of an iptables match. Empty for other expressions. */
function extensionInfo(one: nftables.Expression): Buffer {
  const hex = one.kind === "unknown" && one.name === "match" ? one.bytes : undefined;
  return Buffer.from(extension.read(Buffer.from(hex ?? "", "hex")).info ?? []);
}
