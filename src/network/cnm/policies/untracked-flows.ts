// On a network without policies, traffic between containers bypasses conntrack. If conntrack picks up such a
// connection midstream, it assumes that whichever side sends first is the client. Only the containers'
// sockets reveal the real direction.

import { type IpAddress, inSlices, protocolNumbers } from "../../../core/index.ts";
import { type ConnectedSocket, isKernelError } from "../../../linux/kernel/index.ts";
import type { conntrack } from "../../../linux/kernel/netlink/index.ts";
import { containerZone } from "../../policy-rules/index.ts";
import type { CnmContext } from "../context/context.ts";
import { inNetwork, localMembers } from "../plans/policies/members.ts";
import { awaitsNetns } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";

/** Caps each conntrack dump, because containers control how large the table gets. */
export const maxFlows = 20_000;

/** Whether the host already runs conntrack on this network's bridged traffic. Never true of overlays. */
export function isTrackedByHost({ facts }: CnmContext, { scope }: NetworkRecord): boolean {
  return (
    scope === "local" &&
    ["iptables", "ip6tables"].every((name) => facts.sysctl(`net/bridge/bridge-nf-call-${name}`) === "1")
  );
}

/** Returns a predicate for flows that are only bridged on this network, not routed by the host. */
export function passesBridge(
  { facts }: CnmContext,
  network: NetworkRecord,
): (flow: conntrack.Flow) => boolean {
  const hosts = new Set(facts.hostAddresses().map(({ address }) => address));
  return ({ original: { source, destination }, zone = 0 }) => {
    const inside = [source, destination].filter(
      (address) => inNetwork(network, address) && !hosts.has(address),
    );
    return inside.length > (zone === 0 ? 1 : 0);
  };
}

/** A connection, and when its peer was last heard from (Unix time in ms). */
export type SocketFlow = conntrack.UntrackedFlow & { readonly lastActive: number };

/** Lists the bridged TCP connections of local containers, from their sockets. Throws KernelError. */
export async function untrackedFlows(
  context: CnmContext,
  network: NetworkRecord,
): Promise<readonly SocketFlow[]> {
  const members = localMembers(context, network.id).filter(({ local }) => !awaitsNetns(local.sandbox));
  const found: (SocketFlow & { readonly reporter: IpAddress })[] = [];
  const zoneOf = zonesIn(context, network);
  for await (const slice of inSlices(members, 10))
    for (const { addresses, local } of slice)
      for (const { socket, zone: reported } of await socketsOf(
        context,
        network,
        context.paths.netns(local.sandbox.id),
        addresses,
      )) {
        const zone = zoneOf(socket.peer) ?? reported;
        if (zone !== undefined)
          found.push({
            original: tupleOf(socket),
            zone,
            isClosing: socket.isClosing,
            lastActive: context.clock.now() - socket.idleMs,
            reporter: socket.address,
          });
      }

  // A container can forge sockets to fake a connection from a neighbor, so a connection between two local
  // containers counts only if both ends report it.
  const locals = new Set(members.flatMap(({ addresses }) => addresses));
  const reporters = new Map<string, Set<IpAddress>>();
  for (const { original, reporter } of found)
    reporters.set(flowKey(original), new Set(reporters.get(flowKey(original))).add(reporter));
  return found
    .filter(({ original }) =>
      [original.source, original.destination].every(
        (end) => !locals.has(end) || reporters.get(flowKey(original))?.has(end),
      ),
    )
    .filter(
      ({ original, reporter }) => reporter === original.destination || !locals.has(original.destination),
    )
    .map(({ reporter: _, ...flow }) => flow);
}

/** Returns a key that is the same for both directions of a connection. */
export function flowKey({
  source,
  sourcePort,
  destination,
  destinationPort,
}: conntrack.Flow["original"]): string {
  return [`${source} ${sourcePort}`, `${destination} ${destinationPort}`].sort().join(" ");
}

function tupleOf({ address, port, peer, peerPort, isServer }: ConnectedSocket): conntrack.Flow["original"] {
  const [source, sourcePort, destination, destinationPort] = isServer
    ? [peer, peerPort, address, port]
    : [address, port, peer, peerPort];
  return { source, sourcePort, destination, destinationPort, protocol: protocolNumbers.tcp };
}

/**
 * Returns a function that maps a peer's address to its conntrack zone. The function returns undefined for the
 * host and for peers outside the network.
 */
function zonesIn({ facts }: CnmContext, network: NetworkRecord): (peer: IpAddress) => number | undefined {
  const hosts = new Set(facts.hostAddresses().map(({ address }) => address));
  return (peer) => {
    if (!inNetwork(network, peer) || hosts.has(peer)) return undefined;
    return network.scope === "local" ? 0 : containerZone;
  };
}

/**
 * Returns a sandbox's sockets on a network. Uses the sandbox's own conntrack table to find the task behind a
 * VIP and the ingress node of a routing mesh client.
 */
async function socketsOf(
  { facts, tables }: CnmContext,
  network: NetworkRecord,
  netns: string,
  own: readonly IpAddress[],
) {
  try {
    const sockets = facts
      .connectedSockets(netns)
      .filter(({ address, peer }) => own.includes(address) && !own.includes(peer));
    const vips = new Set([...tables.services.all()].flatMap(({ vips }) => vips));
    const isIndirect = ({ peer, isServer }: ConnectedSocket) =>
      vips.has(peer) || (isServer && !inNetwork(network, peer));
    const needsFlows = network.scope === "global" && sockets.some(isIndirect);
    const flows = needsFlows ? await facts.trackedFlows({ max: maxFlows }, netns) : [];
    const byKey = new Map(flows.map((flow) => [flowKey(flow.original), flow]));
    return sockets.map((socket) => {
      const { original, reply } = byKey.get(flowKey(tupleOf(socket))) ?? {};
      return {
        socket: { ...socket, peer: reply && !socket.isServer ? reply.source : socket.peer },
        zone: original?.zone,
      };
    });
  } catch (error) {
    if (isKernelError(error, "ENOENT", "EINVAL")) return []; // the sandbox is gone or still being created
    throw error;
  }
}
