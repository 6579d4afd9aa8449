// nftables rules that set `nftrace` on probe packets. They run at every hook, because veths and tunnels clear
// the flag.

import { familyOf, protocolNumbers } from "../../../core/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import type { TunnelPorts } from "../../../network/drivers/index.ts";
import type { TraceEvent } from "../protocol/evidence.ts";
import type { ProbeRound } from "../protocol/rpcs.ts";

const { jump, limit, match, meta, payload, payloadBits, rules, setMeta } = nftables;

/** A rule that matches a traced packet, along with the packet's probe, direction and layer. */
export interface Mark extends Pick<TraceEvent, "probe" | "direction" | "layer"> {
  readonly clauses: readonly nftables.Clause[];
}

/** The chain that holds one rule per {@link Mark}, in order. */
export const markChain = "mark";

/** Chains at the lowest and highest priority show whether a packet entered and left each hook. */
const edges = { start: -(2 ** 31) + 1, end: 2 ** 31 - 2 } as const;
const hooks = ["prerouting", "input", "forward", "output", "postrouting"] as const;

/** TCP flags (RFC 9293 §3.1), and ICMP protocol numbers and echo types (RFC 792, RFC 4443 §4). */
const flags = { syn: 0x02, reset: 0x04 } as const;
const icmp = {
  4: { protocol: 1, forward: 8, return: 0 },
  6: { protocol: 58, forward: 128, return: 129 },
} as const;
/** Combined size of the UDP, VXLAN and Ethernet headers, and the layout of the inner IP header. */
const innerIpOffset = 8 + 8 + 14;
const innerIp = {
  4: { type: 0x0800, protocolAt: 9, bytes: 20 },
  6: { type: 0x86dd, protocolAt: 6, bytes: 40 },
} as const;
const neighborDiscovery = { from: 135, to: 136 } as const;
/** Rate limit for sampled ESP and neighbor discovery packets. */
const samplesPerSecond = 20;

/** Returns the rules that match probe packets. With `tunnels`, they also match inside VXLAN. */
export function marksFor(
  round: Pick<ProbeRound, "protocol" | "probes" | "kind">,
  family: nftables.TableFamily,
  tunnels?: TunnelPorts,
): readonly Mark[] {
  const probeMarks = round.probes.flatMap(({ address, tag }, probe) =>
    (["forward", "return"] as const).flatMap((direction): Mark[] => {
      const ip = innerIp[familyOf(address)];
      const protocol =
        round.protocol === "icmp" ? icmp[familyOf(address)].protocol : protocolNumbers[round.protocol];
      const isTagged = (offset: number) => transportMatches(round, { address, tag }, direction, offset);
      const inner: Mark = {
        probe,
        direction,
        layer: "inner",
        clauses: [match(meta("l4proto"), "==", protocol), ...isTagged(0)],
      };
      if (tunnels === undefined) return [inner];
      const clauses = [
        match(payload("udp dport"), "==", { from: tunnels.clear, to: tunnels.encrypted }),
        match(bytesAt(innerIpOffset - 2, 2), "==", ip.type),
        match(bytesAt(innerIpOffset + ip.protocolAt, 1), "==", protocol),
        ...isTagged(innerIpOffset + ip.bytes),
      ];
      return [inner, { probe, direction, layer: "tunnel", clauses }];
    }),
  );
  const sample = (layer: Mark["layer"], clause: nftables.Clause): Mark => ({
    direction: "forward",
    layer,
    // Scale the limit, because each packet is counted in several chains.
    clauses: [clause, limit(samplesPerSecond * hooks.length, 1, samplesPerSecond * hooks.length)],
  });
  return [
    ...probeMarks,
    sample("neighbor", match(payload("icmpv6 type"), "==", neighborDiscovery)),
    ...(family === "bridge" ? [sample("neighbor", match(meta("protocol"), "==", "arp"))] : []),
    ...(tunnels === undefined ? [] : [sample("esp", match(meta("l4proto"), "==", "esp"))]),
  ];
}

/** Matches a probe's or reply's transport header, `offset` bytes past the outer transport header. */
function transportMatches(
  { protocol, kind }: Pick<ProbeRound, "protocol" | "kind">,
  { address, tag }: ProbeRound["probes"][number],
  direction: Mark["direction"],
  offset: number,
): readonly nftables.Clause[] {
  if (protocol === "icmp")
    return [
      match(bytesAt(offset, 1), "==", icmp[familyOf(address)][direction]),
      match(bytesAt(offset + 4, 2), "==", tag),
    ];
  const hasPort = match(bytesAt(offset + (direction === "forward" ? 0 : 2), 2), "==", tag);
  if (protocol === "udp") return [hasPort];
  const tcpFlags = bytesAt(offset + 13, 1);
  if (kind === "established") return [hasPort, match(tcpFlags, "lacks", flags.syn)];
  return [hasPort, match(tcpFlags, "has", direction === "forward" ? flags.syn : flags.syn | flags.reset)];
}

function bytesAt(offset: number, length: number): nftables.Term {
  return payloadBits("transport", 8 * offset, 8 * length);
}

/**
 * Returns a table that only sets the trace flag. Chains are named by hook and edge, such as `input start`. A
 * netdev table attaches to the `ingress` hook of `devices`.
 */
export function markTable(
  { family, table }: nftables.TableName,
  marks: readonly Mark[],
  devices: readonly string[] = [],
): nftables.TableDefinition {
  const chains = (family === "netdev" ? (["ingress"] as const) : hooks).flatMap((hook) =>
    Object.entries(edges).map(([edge, priority]) => {
      const base = {
        type: "filter",
        hook,
        priority,
        policy: "accept",
        ...(family === "netdev" && { devices }),
      } as const;
      return [`${hook} ${edge}`, { hook: base, rules: rules(family, [[jump(markChain)]]) }] as const;
    }),
  );
  const marking = rules(
    family,
    marks.map(({ clauses }) => [...clauses, setMeta("nftrace", 1)]),
  );
  return {
    family,
    table,
    sets: {},
    chains: { [markChain]: { rules: marking }, ...Object.fromEntries(chains) },
  };
}

/**
 * Returns a table that gives probes the usual conntrack timeouts. A load balancer would otherwise send a probe's
 * retransmission to another task, which would hide the failure. See network/load-balancer/syn-retry.ts.
 */
export function usualTimeoutsTable(table: string, round: ProbeRound): nftables.TableDefinition {
  const probes = marksFor(round, "inet").filter(({ layer }) => layer === "inner");
  const lists = probes.map(({ clauses }) => [...clauses, nftables.setTimeouts("usual")]);
  // Set them before and after the load balancer, because the kernel version decides whether the first or last wins.
  const chains = (["prerouting", "output"] as const).flatMap((hook) =>
    [-1, 1].map((offset) => [
      `${hook} ${offset}`,
      nftables.filterChain("inet", hook, nftables.priorities.dstnat + offset, lists),
    ]),
  );
  return { family: "inet", table, sets: {}, timeouts: { usual: {} }, chains: Object.fromEntries(chains) };
}
