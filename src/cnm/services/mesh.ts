import { type MeshPort, planMeshPort, type Target, type VirtualService } from "../../balancer/index.ts";
import { familyOf, type Id, parseAddress, type WeftError } from "../../core/index.ts";
import { reservedPort } from "../../drivers/index.ts";
import { type Effect, hostNetns } from "../../kernel/index.ts";
import type { Wanted } from "../../plan/index.ts";
import type { PublishedPort } from "../../ports/index.ts";
import type { Context } from "../context.ts";
import { heldPorts } from "../published-ports/port-holder.ts";

/** IPPROTO_*. */
export const protocolNumbers = { tcp: 6, udp: 17, sctp: 132 } as const;

/**
 * Returns the sockets that reserve a port of the mesh. NAT cannot lead a client with IPv6 to a task without IPv6, so the proxy
 * connects such a client to the same port at 127.0.0.1. Clients with IPv4 reach the proxy only while the rules are missing. Port 0
 * refuses them, because the proxy would otherwise connect to itself.
 */
function forwardsOf({ protocol, hostPort }: MeshPort): readonly PublishedPort[] {
  const forward = { protocol, hostPort, target: parseAddress("127.0.0.1") };
  return [
    { ...forward, hostAddress: parseAddress("0.0.0.0"), port: 0 },
    { ...forward, hostAddress: parseAddress("::"), port: hostPort },
  ];
}

function isEntry({ tables }: Context, network: Id): boolean {
  return tables.networks.get(network)?.meshAddresses !== undefined;
}

/**
 * Reserves a service's ports on this host, unless they are reserved already. Returns an error for each port that another program or a
 * sandbox uses. Such a port stays with its holder.
 */
export function reserveMeshPorts(
  context: Context,
  { id, network, ports }: VirtualService,
): readonly WeftError[] {
  if (!isEntry(context, network)) return [];
  return ports.map(forwardsOf).flatMap((forwards) => {
    if (forwards.some((forward) => context.hostPorts.has(id, forward))) return [];
    // Other errors mean that the host has no IPv6.
    const taken = context.hostPorts.reserve(id, forwards).find(({ reason }) => reason.code === "PORT_IN_USE");
    if (taken !== undefined) context.hostPorts.release(id, forwards);
    return taken?.reason ?? [];
  });
}

/** Returns the objects that lead a service's reserved ports from this host to the targets. */
export function meshPlan(
  { hostPorts }: Context,
  { id, vips, balance, ports }: VirtualService,
  targets: readonly Target[],
): readonly Wanted[] {
  const reservedOf = (port: MeshPort) => forwardsOf(port).filter((forward) => hostPorts.has(id, forward));
  const open = ports.filter((port) => reservedOf(port).length > 0);
  if (open.length === 0) return [];
  const families = vips.map(familyOf);
  const rules = open.flatMap((port): Wanted[] => {
    // A UDP client that keeps sending would never notice that the port has opened or closed.
    const effects = (port.protocol === "udp" ? families : []).map(
      (family): Effect => ({
        effect: "delete-flows",
        netns: hostNetns,
        family,
        protocol: protocolNumbers.udp,
        originalPort: port.hostPort,
      }),
    );
    return [
      ...families
        .flatMap((family) => planMeshPort(family, port, balance, targets))
        .map((object) => ({ object })),
      { object: reservedPort(port), effects, effectsWhenGone: effects },
    ];
  });
  return [{ object: heldPorts({ sandbox: id, forwards: open.flatMap(reservedOf) }) }, ...rules];
}
