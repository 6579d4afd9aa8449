import { parseIpv4, resolverAddress } from "../../core/index.ts";
import { askingAddress } from "../../dns/index.ts";
import { type NetnsRef, type NftTableObject, tableName } from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";

const { accept, dnat, expressionClause, match, meta, payload, payloadBits, priorities, rules } = nftables;

/** The tables by the resolver's port. Nearly all sandboxes have the same. */
const tables = new Map<number, NftTableObject["definition"]>();

/**
 * Returns the sandbox's nftables table, which redirects queries to port 53 of 127.0.0.11 to the port on which the
 * resolver listens. If the resolver itself used port 53, a name server in the sandbox could not start.
 */
export function resolverTable(netns: NetnsRef, port: number): NftTableObject {
  const definition = tables.get(port) ?? definitionFor(port);
  tables.set(port, definition);
  return { kind: "nft-table", netns, definition };
}

const dnsPort = 53;
const isDns = match(meta("l4proto"), "==", ["tcp", "udp"]);
const toResolver = match(payload("ip daddr"), "==", parseIpv4(resolverAddress));
/** Not weft's own queries to the resolver that Docker has in its containers. */
const notOwn = match(payload("ip saddr"), "!=", parseIpv4(askingAddress));
const fromOthers = match(payload("ip saddr"), "!=", parseIpv4(resolverAddress));
const query = [toResolver, notOwn, isDns, match(payload("th dport"), "==", dnsPort)];

/**
 * Like {@link resolverTable}, but with NAT. Newer kernels refuse rules that write into a packet if the network namespace
 * belongs to another user namespace than the host's.
 */
export function resolverNatTable(netns: NetnsRef, port: number): NftTableObject {
  const chain = {
    hook: { type: "nat", hook: "output", priority: priorities.dstnat - 1, policy: "accept" },
    rules: rules("ip", [[...query, dnat("ip", { address: parseIpv4(resolverAddress), port })]]),
  } as const;
  return {
    kind: "nft-table",
    netns,
    definition: { family: "ip", table: tableName, sets: {}, chains: { query: chain } },
  };
}

/**
 * The rules only replace ports. NAT would need conntrack, which would slow down every packet of the sandbox. If the sandbox
 * has rules of its own that need conntrack, it sees port 53 in both directions. That is why the chains have these priorities.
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
      query: {
        hook: { type: "filter", hook: "output", priority: priorities.dstnat - 1, policy: "accept" },
        rules: rules("ip", [[...query, ...writePort(2, port, { pseudoHeader: true }), accept]]),
      },
      answer: {
        hook: { type: "filter", hook: "output", priority: priorities.raw, policy: "accept" },
        rules: rules("ip", [
          [fromOthers, accept], // first, because every packet of the sandbox meets it
          [...answer, ...writePort(0, dnsPort, { pseudoHeader: true }), accept],
          // While weft is away, programs hear at once that nobody listens.
          [...error, ...writePort(quotedPort, dnsPort, { checksum: { type: "inet", offset: 2 } })],
        ]),
      },
    },
  };
}

/** The type of an ICMP error about a closed port (RFC 792). */
const unreachable = 3;
/** Where such an error has the port: after its own header (8 bytes), the IP header (20) and the source port (2). */
const quotedPort = 30;

/** Writes a port into the transport header, `offset` bytes after its beginning, and corrects the checksum. */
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
