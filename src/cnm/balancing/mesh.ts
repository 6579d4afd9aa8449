import { type MeshPort, planMeshPort, type Target } from "../../balancer/index.ts";
import {
  deepEqual,
  type Family,
  type Id,
  parseAddress,
  protocolNumbers,
  WeftError,
} from "../../core/index.ts";
import { reservedPort } from "../../drivers/index.ts";
import { type Effect, hostNetns } from "../../kernel/index.ts";
import { formatHostPort, type PublishedPort, refusalError, type TakenPort } from "../../ports/index.ts";
import type { Wanted } from "../../reconciler/index.ts";
import { type CnmContext, serviceOwner } from "../context.ts";
import { isLostByAnother } from "../published-ports/port-bindings.ts";
import { heldPorts } from "../published-ports/port-holder.ts";
import { isTaken, planTakenPort } from "../published-ports/taken-ports.ts";
import type { HostServiceRecord } from "../records/records.ts";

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

/** Returns the holder of a port's sockets. It is not the service, so the sockets stay open when the port moves to another network. */
function holderOf({ protocol, hostPort }: Pick<MeshPort, "protocol" | "hostPort">): Id {
  return `mesh ${hostPort}/${protocol}` as Id; // holders are only compared
}

/** Whether this host is on a network for the routing mesh. */
export function isEntry({ tables }: CnmContext, network: Id): boolean {
  return tables.networks.get(network)?.meshAddresses !== undefined;
}

/** Whether two ports of the mesh are the same port of the host. */
export function isSameHostPort(one: MeshPort, other: MeshPort): boolean {
  return one.protocol === other.protocol && one.hostPort === other.hostPort;
}

/** Changes a service's record. A crash may lose the change, which the cluster then tells again. */
export function putService({ tables, store }: CnmContext, service: HostServiceRecord): void {
  tables.services.set(service);
  store.transactLater((transaction) => tables.services.save(transaction, service.id));
}

/** The result of {@link reserveMeshPorts}. */
export interface MeshReservation {
  /** Whether the service needs a new plan. */
  readonly isChanged: boolean;
  /** One for each port that another program or a sandbox has. */
  readonly errors: readonly WeftError[];
}

/**
 * Reserves a service's ports on this host, unless they are reserved already. A port that somebody else had first stays with its
 * holder. A port that was open before counts as lost instead, and keeps its rules.
 */
export function reserveMeshPorts(context: CnmContext, service: HostServiceRecord): MeshReservation {
  const { lostPorts, events } = context;
  const { id, network } = service;
  const ports = isEntry(context, network) ? service.ports : [];
  const reservedBefore = reservedForwards(context, ports);
  const lostBefore = lostPorts.get(id);
  const open: MeshPort[] = [];
  const lost = new Map<string, TakenPort>();
  const errors: WeftError[] = [];
  for (const port of ports) {
    const wasOpen = service.open.some((one) => isSameHostPort(one, port));
    const taken = reserve(context, id, port, wasOpen);
    if (wasOpen || taken.length === 0) open.push(port);
    if (wasOpen) for (const one of taken) lost.set(formatHostPort(one.binding), one);
    const [first] = taken;
    if (first !== undefined) errors.push(wasOpen ? takenError(first) : first.reason);
  }
  if (lost.size === 0) lostPorts.delete(id);
  else lostPorts.set(id, lost);
  const newlyLost = [...lost].filter(([key]) => lostBefore?.has(key) !== true);
  for (const [, { reason }] of newlyLost)
    events.emit({ event: "port-lost", what: serviceOwner(id), error: reason });
  const hasOpened = !deepEqual(open, service.open);
  if (hasOpened) putService(context, { ...service, open });
  const hasOtherSockets = !deepEqual(reservedForwards(context, ports), reservedBefore);
  return { isChanged: hasOpened || newlyLost.length > 0 || hasOtherSockets, errors };
}

/** Returns those sockets of the ports that the mesh has reserved. */
function reservedForwards({ hostPorts }: CnmContext, ports: readonly MeshPort[]): readonly PublishedPort[] {
  return ports.flatMap(forwardsOf).filter((forward) => hostPorts.has(holderOf(forward), forward));
}

/** Returns the sockets of a port that somebody else has. A port that was not open gets all its sockets or none. */
function reserve(
  { hostPorts, lostPorts }: CnmContext,
  id: Id,
  port: MeshPort,
  wasOpen: boolean,
): readonly TakenPort[] {
  const [holder, forwards] = [holderOf(port), forwardsOf(port)];
  if (wasOpen) return hostPorts.reserve(holder, forwards).filter(isTaken);
  const binding = forwards.find((forward) => isLostByAnother(lostPorts, id, forward));
  if (binding !== undefined)
    return [{ binding, reason: refusalError({ hostPort: binding, why: "published" }) }];
  const taken = hostPorts.reserve(holder, forwards).filter(isTaken);
  if (taken.length > 0) hostPorts.release(holder, forwards);
  return taken;
}

function takenError({ binding, reason }: TakenPort): WeftError {
  return new WeftError(
    "PORT_IN_USE",
    `another program has taken ${formatHostPort(binding)}: it gets no clients, but those that need weft's proxy are refused until it ends`,
    { cause: reason },
  );
}

/** Where the ports of a service lead, and for the clients of which families NAT does it. */
export interface MeshTargets {
  readonly families: readonly Family[];
  readonly targets: readonly Target[];
}

/** Returns the objects that lead a service's open ports from this host to the targets. */
export function meshPlan(
  context: CnmContext,
  { id, network, balance, open }: HostServiceRecord,
  { families, targets }: MeshTargets,
): readonly Wanted[] {
  if (open.length === 0 || !isEntry(context, network)) return [];
  const forwards = open.flatMap(forwardsOf);
  const taken = forwards.filter((forward) => context.lostPorts.get(id)?.has(formatHostPort(forward)));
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
      { object: heldPorts({ holder: holderOf(port), forwards: reservedForwards(context, [port]) }) },
      ...families
        .flatMap((family) => planMeshPort(family, port, balance, targets))
        .map((object) => ({ object })),
      { object: reservedPort(port), effects, effectsWhenGone: effects },
    ];
  });
  return [...rules, ...taken.flatMap(planTakenPort)];
}
