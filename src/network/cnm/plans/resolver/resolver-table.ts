import { parseIpv4, resolverAddress } from "../../../../core/index.ts";
import { type NetnsRef, type NftTableObject, tableName } from "../../../../linux/kernel/index.ts";
import { nftables } from "../../../../linux/kernel/netlink/index.ts";
import { querySourceAddress } from "../../../dns/index.ts";

const { accept, dnat, expressionClause, goTo, match, meta, payload, payloadBits, priorities, rules } =
  nftables;

/** Table definitions cached by resolver port, which is the same for nearly all sandboxes. */
const tables = new Map<number, NftTableObject["definition"]>();

/**
 * Returns the sandbox's nftables table that redirects 127.0.0.11:53 to the resolver's real port. Listening on
 * port 53 directly would prevent a DNS server from starting in the sandbox.
 */
export function resolverTable(netns: NetnsRef, port: number): NftTableObject {
  const definition = tables.get(port) ?? definitionFor(port);
  tables.set(port, definition);
  return { kind: "nft-table", netns, definition };
}

const dnsPort = 53;
const isDns = match(meta("l4proto"), "==", ["tcp", "udp"]);
const toResolver = match(payload("ip daddr"), "==", parseIpv4(resolverAddress));
/** Excludes the queries that weft forwards to Docker's embedded DNS server. */
const notFromWeft = match(payload("ip saddr"), "!=", parseIpv4(querySourceAddress));
const fromResolver = match(payload("ip saddr"), "==", parseIpv4(resolverAddress));
const query = [toResolver, notFromWeft, isDns, match(payload("th dport"), "==", dnsPort)];

/**
 * Like {@link resolverTable}, but uses NAT. Newer kernels reject payload-mangling rules in a network
 * namespace owned by a non-initial user namespace.
 */
export function resolverNatTable(netns: NetnsRef, port: number): NftTableObject {
  const chain = nftables.natChain("ip", "output", priorities.dstnat - 1, [
    [...query, dnat("ip", { address: parseIpv4(resolverAddress), port })],
  ]);
  return {
    kind: "nft-table",
    netns,
    definition: { family: "ip", table: tableName, sets: {}, chains: { query: chain } },
  };
}

/**
 * Rewrites ports statelessly, because NAT needs conntrack, which would slow down all sandbox traffic. The
 * chain priorities ensure that if the sandbox's own rules enable conntrack, it sees port 53 in both
 * directions.
 */
function definitionFor(port: number): NftTableObject["definition"] {
  const answer = [isDns, match(payload("th sport"), "==", port)];
  const error = [
    match(payload("icmp type"), "==", unreachable),
    match(payloadBits("transport", quotedPort * 8, 16), "==", port),
  ];
  return {
    family: "ip",
    table: tableName,
    sets: {},
    chains: {
      query: nftables.filterChain("ip", "output", priorities.dstnat - 1, [
        [...query, ...writePort(2, port, { pseudoHeader: true }), accept],
      ]),
      answer: {
        hook: { type: "filter", hook: "output", priority: priorities.raw, policy: "accept" },
        rules: rules("ip", [[fromResolver, goTo("from-resolver")]]), // every outgoing packet hits this chain
      },
      "from-resolver": {
        rules: rules("ip", [
          [...answer, ...writePort(0, dnsPort, { pseudoHeader: true }), accept],
          // Rewrite ICMP port unreachable errors too, so that clients fail fast while weft is down.
          [...error, ...writePort(quotedPort, dnsPort, { checksum: { type: "inet", offset: 2 } })],
        ]),
      },
    },
  };
}

/** ICMP type Destination Unreachable, sent for closed ports (RFC 792). */
const unreachable = 3;
/** Destination port offset in an ICMP error: ICMP header (8) + IP header (20) + source port (2). */
const quotedPort = 30;

/** Writes a port at byte `offset` of the transport header and updates the checksum. */
function writePort(
  offset: number,
  port: number,
  checksum: Pick<nftables.PayloadSet, "checksum" | "pseudoHeader">,
): readonly nftables.Clause[] {
  const value = port.toString(16).padStart(4, "0");
  return [
    expressionClause({ kind: "immediate", into: 0, value }),
    expressionClause({ kind: "payload-set", base: "transport", offset, length: 2, from: 0, ...checksum }),
  ];
}
