import {
  addressForProxy,
  hasMeshPorts,
  type OpenMeshPort,
  planMeshPort,
  type Target,
  type VirtualService,
} from "../../balancer/index.ts";
import {
  deepEqual,
  type Family,
  familyOf,
  type Id,
  type IpAddress,
  parseAddress,
  protocolNumbers,
  selectorPrefix,
  WeftError,
} from "../../core/index.ts";
import { reservedPort } from "../../drivers/index.ts";
import { selectedAddresses } from "../../facts/index.ts";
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
 * refuses them, because the proxy would otherwise connect to itself. A port at one address has its own IPv4 address for that.
 */
function forwardsOf({ protocol, hostAddress, hostPort }: OpenMeshPort): readonly PublishedPort[] {
  const target = hostAddress === undefined ? parseAddress("127.0.0.1") : addressForProxy(hostAddress);
  const addresses = hostAddress === undefined ? allAddresses : [...new Set([target, hostAddress])];
  return addresses.map((address) => ({
    protocol,
    hostPort,
    target,
    hostAddress: address,
    port: familyOf(address) === 4 ? 0 : hostPort,
  }));
}

const allAddresses: readonly IpAddress[] = [parseAddress("0.0.0.0"), parseAddress("::")];

/** Returns the ports that a service should have on this host: a bound port once for each address that it chooses here. */
export function portsOnHost(
  { facts }: CnmContext,
  service: Omit<HostServiceRecord, "open">,
): readonly OpenMeshPort[] {
  if (service.isDraining) return [];
  const { boundPorts = [] } = service;
  // A range has many ports with one selector, and the kernel is asked once for it.
  const selectors = [...new Set(boundPorts.map(({ on }) => on))];
  const addresses = new Map(selectors.map((on) => [on, selectedAddresses(facts, on)]));
  const bound = boundPorts.flatMap(({ on, ...port }) =>
    (addresses.get(on) ?? []).map((hostAddress) => ({ ...port, hostAddress })),
  );
  // Two interfaces may have the same address.
  return [...service.ports, ...new Map(bound.map((port) => [holderOf(port), port])).values()];
}

/** Returns the holder of a port's sockets. It is not the service, so the sockets stay open when the port moves to another network. */
function holderOf({ protocol, hostAddress, hostPort }: OpenMeshPort): Id {
  return `mesh ${selectorPrefix(hostAddress)}${hostPort}/${protocol}` as Id; // holders are only compared
}

/** Whether this host itself is on a network, so that the routing mesh can lead into it. */
export function isEntry({ tables }: CnmContext, network: Id): boolean {
  return tables.networks.get(network)?.meshAddresses !== undefined;
}

/** Whether some service has ports of the routing mesh on a network. */
export function isMeshed({ tables }: CnmContext, network: Id): boolean {
  return [...tables.services.all()].some((service) => service.network === network && hasMeshPorts(service));
}

/** Whether two ports of the mesh are the same port of the host. */
export function isSameHostPort(one: OpenMeshPort, other: OpenMeshPort): boolean {
  return (
    one.protocol === other.protocol &&
    one.hostPort === other.hostPort &&
    one.hostAddress === other.hostAddress
  );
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
 *
 * At a start, `onlyOpen` leaves the other ports for later. weft's own sockets are not open yet, such as WireGuard's, and may have had them.
 */
export function reserveMeshPorts(
  context: CnmContext,
  service: HostServiceRecord,
  { onlyOpen = false } = {},
): MeshReservation {
  const { lostPorts, events } = context;
  const { id, network } = service;
  const ports = isEntry(context, network) ? portsOnHost(context, service) : [];
  const reservedBefore = reservedForwards(context, ports);
  const lostBefore = lostPorts.get(id);
  const open: OpenMeshPort[] = [];
  const lost = new Map<string, TakenPort>();
  const errors: WeftError[] = [];
  for (const port of ports) {
    const wasOpen = service.open.some((one) => isSameHostPort(one, port));
    if (onlyOpen && !wasOpen) continue;
    const rival = wasOpen ? undefined : rivalFor(context, service, port);
    if (rival !== undefined) {
      errors.push(rival);
      continue;
    }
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

/** The managers cannot know that the interfaces of two services have the same address on a host. The first service keeps the port. */
function rivalFor(
  { tables }: CnmContext,
  { name }: VirtualService,
  port: OpenMeshPort,
): WeftError | undefined {
  const { hostAddress } = port;
  if (hostAddress === undefined) return undefined;
  const rival = [...tables.services.all()].find(
    (other) => other.name !== name && other.open.some((one) => isSameHostPort(one, port)),
  );
  if (rival === undefined) return undefined;
  const where = formatHostPort({ ...port, hostAddress });
  return new WeftError("PORT_IN_USE", `service ${rival.name} has the port ${where}: choose another port`);
}

/** Returns those sockets of the ports that the mesh has reserved. */
function reservedForwards(
  { hostPorts }: CnmContext,
  ports: readonly OpenMeshPort[],
): readonly PublishedPort[] {
  return ports.flatMap((port) =>
    forwardsOf(port).filter((forward) => hostPorts.has(holderOf(port), forward)),
  );
}

/** Returns the sockets of a port that somebody else has. A port that was not open gets all its sockets or none. */
function reserve(
  { hostPorts, lostPorts }: CnmContext,
  id: Id,
  port: OpenMeshPort,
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
    const entries = entriesOf(port, families);
    // A UDP client that keeps sending would never notice that the port has opened or closed.
    const effects = (port.protocol === "udp" ? entries : []).map(
      ({ family, hostAddress }): Effect => ({
        effect: "delete-flows",
        netns: hostNetns,
        family,
        protocol: protocolNumbers.udp,
        ...(hostAddress && { originalAddress: hostAddress }),
        originalPort: port.hostPort,
      }),
    );
    const flows = { effects, effectsWhenGone: effects };
    const sockets = heldPorts({
      holder: holderOf(port),
      forwards: reservedForwards(context, [port]),
      keepsConnections: true,
    });
    // All addresses share the element of the reserved port, so only the sockets come and go with one address.
    const isBound = port.hostAddress !== undefined;
    return [
      { object: sockets, ...(isBound && flows) },
      ...entries
        .flatMap(({ family, hostAddress }) =>
          planMeshPort(family, { ...port, hostAddress }, balance, targets),
        )
        .map((object) => ({ object })),
      { object: reservedPort(port), ...(!isBound && flows) },
    ];
  });
  return [...rules, ...taken.flatMap(planTakenPort)];
}

/** Returns where NAT takes a port's clients: at all addresses of each family, or at the addresses of the port's sockets. */
function entriesOf(
  port: OpenMeshPort,
  families: readonly Family[],
): readonly { readonly family: Family; readonly hostAddress?: IpAddress }[] {
  if (port.hostAddress === undefined) return families.map((family) => ({ family }));
  return forwardsOf(port)
    .map(({ hostAddress }) => ({ family: familyOf(hostAddress), hostAddress }))
    .filter(({ family }) => families.includes(family));
}
