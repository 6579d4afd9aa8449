import {
  addressFromBytes,
  compact,
  macFromBytes,
  parseAddress,
  protocolNumbers,
} from "../../../core/index.ts";
import { traceTablePrefix } from "../../../linux/kernel/index.ts";
import type { nftables } from "../../../linux/kernel/netlink/index.ts";
import { limits, type RuleMatch, type TraceEvent } from "../protocol/evidence.ts";
import { type Mark, markChain } from "./marks.ts";

/** Per-namespace lookups that {@link traceEventsOf} uses to decode kernel events. */
export interface EventDecoder {
  /** Name of the temporary nftables tables created for this trace. */
  readonly table: string;
  /** Returns the probe, direction and layer that one of the trace's own rules matches. */
  readonly markOf: (event: nftables.NftTraceEvent) => Omit<Mark, "clauses"> | undefined;
  /** Identifies the probe by the client's port, for marks that match more than one connection. */
  readonly probeAt?: ((clientPort: number | undefined) => number) | undefined;
  /** Describes a rule match in a regular firewall table, or returns undefined to omit it. */
  readonly matchOf: (event: nftables.NftTraceEvent) => RuleMatch | undefined;
  readonly linkName: (index: number | undefined) => string | undefined;
}

/** Per-packet state accumulated across kernel events. */
interface Packet {
  headers?: nftables.TracedHeaders | undefined;
  mark?: Omit<Mark, "clauses"> | undefined;
  last?: TraceEvent | undefined;
}

const levels: Partial<Record<nftables.TableFamily, TraceEvent["level"]>> = {
  netdev: "link",
  bridge: "bridge",
};

/**
 * Converts a namespace's raw nftables events to trace events, in order. Retransmissions are deduplicated,
 * keeping a dropped or translated copy or else the latest. Packets traced by anyone else are ignored.
 */
export function traceEventsOf(
  events: Iterable<nftables.NftTraceEvent>,
  decoder: EventDecoder,
): readonly TraceEvent[] {
  const packets = new Map<number, Packet>();
  const traceEvents = new Map<string, TraceEvent>();
  for (const event of events) {
    const packet = packets.getOrInsert(event.packet, {});
    if (event.table !== decoder.table) {
      const rules = event.table.startsWith(traceTablePrefix) ? undefined : packet.last?.rules;
      const match = rules && decoder.matchOf(event);
      if (rules?.length === limits.rules && match !== undefined) rules.shift(); // the last rule decides
      if (match !== undefined) rules?.push(match);
      continue;
    }
    packet.headers = event.headers ?? packet.headers;
    if (event.type === "rule" && event.chain === markChain) packet.mark = decoder.markOf(event);
    if (event.type !== "policy") continue;
    const traceEvent = traceEventAt(event, packet, decoder);
    const key = JSON.stringify({ ...traceEvent, length: 0, ttl: 0, mark: 0 });
    // NAT rules see only the first packet of a connection.
    const isDecisive = traceEvents
      .get(key)
      ?.rules.some(({ verdict, effect }) => verdict === "drop" || effect === "nat");
    if (traceEvent !== undefined && !isDecisive) traceEvents.set(key, traceEvent);
    packets.set(event.packet, { last: traceEvent });
  }
  return [...traceEvents.values()];
}

function traceEventAt(
  { family, chain }: nftables.NftTraceEvent,
  { headers, mark, last }: Packet,
  decoder: EventDecoder,
): TraceEvent | undefined {
  const [hook, edge] = chain.split(" ") as [TraceEvent["hook"], TraceEvent["edge"]]; // named by markTable()
  // NAT can rewrite the port that identifies a probe, so reuse the match from the start of the hook.
  const known = mark ?? (edge === "end" && last?.hook === hook ? last : undefined);
  if (known === undefined || headers === undefined) return undefined;
  const { direction, layer } = known;
  const fields = packetFields(Buffer.from(headers.network), Buffer.from(headers.transport ?? []), layer);
  const probe =
    known.probe ?? decoder.probeAt?.(direction === "forward" ? fields.sourcePort : fields.destinationPort);
  const level = levels[family] ?? "ip";
  return compact({
    ...{ probe, direction, layer, level, hook, edge },
    in: decoder.linkName(headers.in),
    out: decoder.linkName(headers.out),
    mark: headers.mark,
    mac:
      level === "bridge" && headers.link !== undefined
        ? macFromBytes(headers.link.subarray(0, 6))
        : undefined,
    ...fields,
    rules: [],
  });
}

/** Parses IPv4 (RFC 791 §3.1), IPv6 (RFC 8200 §3), TCP, UDP and VXLAN (RFC 7348 §5) headers. */
function packetFields(network: Buffer, transport: Buffer, layer: TraceEvent["layer"]) {
  const version = (network[0] ?? 0) >> 4;
  const unspecified = parseAddress("0.0.0.0");
  if (network.length < (version === 6 ? 40 : 20) || (version !== 4 && version !== 6))
    return { source: unspecified, destination: unspecified, length: 0 }; // ARP
  const [at, bytes, protocol, length] =
    version === 4
      ? [12, 4, network[9], network.readUInt16BE(2)]
      : [8, 16, network[6], 40 + network.readUInt16BE(4)];
  const hasPorts =
    (protocol === protocolNumbers.tcp || protocol === protocolNumbers.udp) && transport.length >= 4;
  return {
    source: addressFromBytes(network.subarray(at, at + bytes)),
    destination: addressFromBytes(network.subarray(at + bytes, at + 2 * bytes)),
    // Omit the tunnel's source port: it is a flow hash that changes on TCP retransmission.
    sourcePort: hasPorts && layer === "inner" ? transport.readUInt16BE(0) : undefined,
    destinationPort: hasPorts ? transport.readUInt16BE(2) : undefined,
    vni: layer === "tunnel" && transport.length >= 15 ? transport.readUIntBE(12, 3) : undefined,
    length,
    ttl: network[version === 4 ? 8 : 7],
  };
}
