// Reads connections from the kernel, both those allowed and those denied by network policies.

import { type Id, type IpAddress, parseAddress } from "../../../core/index.ts";
import { conntrack, nftables } from "../../../linux/kernel/netlink/index.ts";
import { isOffloaded } from "../../fast-path/index.ts";
import { denialSeconds, denialSets } from "../../policy-rules/index.ts";
import type { CnmContext } from "../context/context.ts";
import { isTracked } from "../plans/policies/policy-plans.ts";
import { isOnHost } from "../records/lookups.ts";
import type { ConnectionTuple } from "./evaluator.ts";
import { hasBridgeNetfilter } from "./gaps.ts";
import { idleTimes } from "./idle-time.ts";
import { isDeniedProbe, isProbeIn } from "./own-probes.ts";
import { isTrackedByHost, maxFlows, passesBridge, untrackedFlows } from "./untracked-flows.ts";

/** A connection that is open or was closed within the last two minutes. */
export interface TrackedConnection extends ConnectionTuple {
  /** Unique among current connections. */
  readonly id: string;
  readonly isOpen: boolean;
  /** Set if one end has reset it, which is also how the next owner of an address answers a leftover connection. */
  readonly isReset: boolean;
  /** When its last packet passed (Unix time in ms), rounded up by at most a second. */
  readonly lastActive: number;
  /** Bytes in both directions. Only available if flow monitoring was on when the connection started. */
  readonly bytes: number | undefined;
}

/** A list of connections, which was truncated if `isPartial` is true. */
export interface ConnectionList {
  readonly connections: readonly TrackedConnection[];
  readonly isPartial: boolean;
}

/**
 * Lists this host's connections, other than trace probes. For networks that bypass conntrack, only open TCP
 * connections are included. Throws KernelError.
 */
export async function listConnections(context: CnmContext, max = maxFlows): Promise<ConnectionList> {
  const { tables, drivers, facts, clock } = context;
  const untracked = [...tables.networks.all()].filter(
    (network) =>
      drivers.get(network.driver)?.bridging !== undefined &&
      isOnHost(context, network.id) &&
      !(hasBridgeNetfilter(context) && (isTracked(context, network) || isTrackedByHost(context, network))),
  );
  const staleTests = untracked.map((network) => passesBridge(context, network));
  const flows = await facts.trackedFlows({ max: max + 1 });
  const [isProbe, idleMsOf, now] = [isProbeIn(context), idleTimes(facts), clock.now()];
  const tracked = flows
    // It isn't a connection until it is answered. A packet to a peer that is gone can create an entry in any state.
    .filter(({ tcpState, status }) => tcpState === undefined || (status & conntrack.IPS_SEEN_REPLY) !== 0)
    .filter((flow) => !isProbe(flow.original) && !staleTests.some((isStale) => isStale(flow)));
  const connections = tracked.map((flow): TrackedConnection => {
    const { id, original, reply, zone = 0, tcpState = conntrack.TCP_CONNTRACK_ESTABLISHED, mark = 0 } = flow;
    return {
      id: String(id),
      client: original.source,
      server: reply.source,
      protocol: original.protocol,
      port: reply.sourcePort ?? 0,
      isForwarded: zone !== 0,
      isOpen: tcpState === conntrack.TCP_CONNTRACK_ESTABLISHED,
      isReset: tcpState === conntrack.TCP_CONNTRACK_CLOSE,
      lastActive: now - idleMsOf(flow),
      bytes: isOffloaded(mark) ? undefined : flow.bytes, // conntrack has missed most of its packets
    };
  });
  for (const network of untracked)
    for (const { original, isClosing, lastActive } of await untrackedFlows(context, network)) {
      if (isClosing || isProbe(original)) continue;
      const {
        source: client,
        sourcePort,
        destination: server,
        destinationPort: port = 0,
        protocol,
      } = original;
      connections.push({
        id: `${client} ${sourcePort} ${server} ${port}`,
        client,
        server,
        protocol,
        port,
        isOpen: true,
        isReset: false,
        lastActive,
        bytes: undefined,
      });
    }
  const isPartial = Math.max(flows.length, connections.length) > max;
  return { connections: connections.slice(0, max), isPartial };
}

/** A connection or DNS query that a policy denied `count` times since `first` (Unix time in ms). */
export type PolicyDenial = { readonly count: number; readonly first: number } & (
  | ({ readonly of: "connection" } & ConnectionTuple)
  | { readonly of: "name"; readonly sandbox: Id; readonly name: string }
);

/** The source that a denial is attributed to. Each source has its own logging limit. */
type DenialSource = IpAddress | Id | "outside";

/** The denials recorded on this host in the last ten minutes (`denialSeconds`). */
export interface PolicyDenials {
  readonly denied: readonly PolicyDenial[];
  /**
   * Number of denials that weren't recorded because of the logging limit, per source: a container's IP, a
   * sandbox ID, or `outside` for all external clients.
   */
  readonly lost: ReadonlyMap<DenialSource, number>;
}

/** Lists recent policy denials, other than those of trace probes. Throws KernelError. */
export function listDenials(context: CnmContext): PolicyDenials {
  const { facts, clock, policyState } = context;
  const now = clock.now();
  const read = (kind: keyof typeof denialSets) => denialSets[kind].flatMap((set) => facts.elementsInSet(set));
  const denied: PolicyDenial[] = read("refused")
    .map(({ key: [client, server, protocol, port], packets = 0, expiresInMs = 0 }) => ({
      of: "connection" as const,
      client: addressIn(client),
      server: addressIn(server),
      protocol: nftables.protocolNumberOf(String(protocol)),
      port: Number(port),
      count: packets,
      first: now - denialSeconds * 1000 + expiresInMs,
    }))
    .filter((denial) => !isDeniedProbe(context, denial));
  const lost = new Map<DenialSource, number>(
    read("lost").map(({ key: [source], packets = 0 }) => [addressIn(source), packets]),
  );
  const external = read("outerLost").reduce((sum, { packets = 0 }) => sum + packets, 0);
  if (external > 0) lost.set("outside", external);
  for (const [sandbox, lookups] of policyState.lookups) {
    for (const [name, counted] of lookups.denied)
      if (Math.abs(now - counted.first) < denialSeconds * 1000)
        denied.push({ of: "name", sandbox, name, ...counted });
      else lookups.denied.delete(name);
    if (lookups.lost > 0) lost.set(sandbox, lookups.lost);
  }
  return { denied, lost };
}

function addressIn(field: unknown): IpAddress {
  return parseAddress(String(field));
}
