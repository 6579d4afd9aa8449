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
} from "../../../core/index.ts";
import { selectedAddresses } from "../../../linux/facts/index.ts";
import { type Effect, hostNetns } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import { reservedPort } from "../../drivers/index.ts";
import {
  addressForProxy,
  type BalancerTarget,
  hasMeshPorts,
  type OpenMeshPort,
  planMeshPort,
  planMeshSourceNat,
  type VirtualService,
} from "../../load-balancer/index.ts";
import { bindError, formatHostPort, type PublishedPort, type TakenPort } from "../../ports/index.ts";
import { type CnmContext, serviceOwner } from "../context.ts";
import { isLostByAnother } from "../published-ports/port-bindings.ts";
import { reservedPorts } from "../published-ports/port-holder.ts";
import { isTaken, planTakenPort } from "../published-ports/taken-ports.ts";
import type { HostServiceRecord } from "../records/records.ts";

/**
 * Returns the proxy sockets that reserve a routing mesh port. NAT can't connect an IPv6 client to an
 * IPv4-only task, so the proxy relays IPv6 connections to the same port on a local IPv4 address. The IPv4
 * socket only gets traffic if the NAT rules are missing. Its target port of 0 rejects that traffic, so that
 * the proxy doesn't connect to itself.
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

/** Returns the host ports a service should publish, resolving address selectors to local addresses. */
export function portsOnHost(
  { facts }: CnmContext,
  service: Omit<HostServiceRecord, "open">,
): readonly OpenMeshPort[] {
  if (service.isDraining) return [];
  const unbound = service.ports.filter(({ on }) => on === undefined);
  // Resolve each address selector only once, since all ports in a range share the same one.
  const selectors = [...new Set(service.ports.flatMap(({ on }) => on ?? []))];
  const addresses = new Map(selectors.map((on) => [on, selectedAddresses(facts, on)]));
  const bound = service.ports.flatMap(({ on, ...port }) =>
    on === undefined ? [] : (addresses.get(on) ?? []).map((hostAddress) => ({ ...port, hostAddress })),
  );
  // Deduplicate, since two interfaces may have the same address.
  return [...unbound, ...new Map(bound.map((port) => [holderOf(port), port])).values()];
}

/**
 * Returns the owner ID for a port's sockets. The ID doesn't depend on the network, so the sockets stay open
 * when the service moves to another network.
 */
function holderOf({ protocol, hostAddress, hostPort }: OpenMeshPort): Id {
  return `mesh ${selectorPrefix(hostAddress)}${hostPort}/${protocol}` as Id; // holders are only compared
}

/** Whether the host is attached to a network, so that the routing mesh can forward into it. */
export function isHostAttached({ tables }: CnmContext, network: Id): boolean {
  return tables.networks.get(network)?.meshAddresses !== undefined;
}

/** Whether any service publishes routing mesh ports on the network. */
export function isMeshed({ tables }: CnmContext, network: Id): boolean {
  return [...tables.services.all()].some((service) => service.network === network && hasMeshPorts(service));
}

export function isSameHostPort(one: OpenMeshPort, other: OpenMeshPort): boolean {
  return (
    one.protocol === other.protocol &&
    one.hostPort === other.hostPort &&
    one.hostAddress === other.hostAddress
  );
}

/** Updates a service record and saves it in the background. The cluster resends it after a crash. */
export function putService({ tables, store }: CnmContext, service: HostServiceRecord): void {
  tables.services.set(service);
  store.transactLater((transaction) => tables.services.save(transaction, service.id));
}

export interface MeshReservation {
  /** Whether the reservations changed, so that the service's rules must be recomputed. */
  readonly isChanged: boolean;
  /** One error for each port that another process or sandbox is using. */
  readonly errors: readonly WeftError[];
}

/**
 * Reserves a service's host ports, skipping any that are already in use. If another process took a port that
 * the service had open, the port is marked as lost but keeps its NAT rules. Idempotent.
 *
 * With `onlyOpen`, only previously open ports are reserved. This is used at startup, when weft's own sockets
 * (such as WireGuard's) are not bound yet.
 */
export function reserveMeshPorts(
  context: CnmContext,
  service: HostServiceRecord,
  { onlyOpen = false } = {},
): MeshReservation {
  const { lostPorts, events } = context;
  const { id, network } = service;
  const ports = isHostAttached(context, network) ? portsOnHost(context, service) : [];
  const reservedBefore = reservedForwards(context, ports);
  const lostBefore = lostPorts.get(id);
  const open: OpenMeshPort[] = [];
  const lost = new Map<string, TakenPort>();
  const errors: WeftError[] = [];
  for (const port of ports) {
    const wasOpen = service.open.some((one) => isSameHostPort(one, port));
    if (onlyOpen && !wasOpen) continue;
    const conflict = wasOpen ? undefined : conflictFor(context, service, port);
    if (conflict !== undefined) {
      errors.push(conflict);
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

/**
 * Returns a PORT_IN_USE error if another service already publishes this host address and port. Managers can't
 * detect this conflict in advance.
 */
function conflictFor(
  { tables }: CnmContext,
  { name }: VirtualService,
  port: OpenMeshPort,
): WeftError | undefined {
  const { hostAddress } = port;
  if (hostAddress === undefined) return undefined;
  const conflict = [...tables.services.all()].find(
    (other) => other.name !== name && other.open.some((one) => isSameHostPort(one, port)),
  );
  if (conflict === undefined) return undefined;
  const where = formatHostPort({ ...port, hostAddress });
  return new WeftError(
    "PORT_IN_USE",
    `port ${where} is already in use by service ${conflict.name}. Choose a different port`,
  );
}

/** Returns the sockets the mesh has actually reserved for `ports`. */
function reservedForwards(
  { hostPorts }: CnmContext,
  ports: readonly OpenMeshPort[],
): readonly PublishedPort[] {
  return ports.flatMap((port) =>
    forwardsOf(port).filter((forward) => hostPorts.has(holderOf(port), forward)),
  );
}

/**
 * Binds a port's sockets and returns any conflicts. For a newly published port, either all of the sockets are
 * bound or none are.
 */
function reserve(
  { hostPorts, lostPorts }: CnmContext,
  id: Id,
  port: OpenMeshPort,
  wasOpen: boolean,
): readonly TakenPort[] {
  const [holder, forwards] = [holderOf(port), forwardsOf(port)];
  if (wasOpen) return hostPorts.reserve(holder, forwards).filter(isTaken);
  const binding = forwards.find((forward) => isLostByAnother(lostPorts, id, forward));
  if (binding !== undefined) return [{ binding, reason: bindError({ hostPort: binding, why: "published" }) }];
  const taken = hostPorts.reserve(holder, forwards).filter(isTaken);
  if (taken.length > 0) hostPorts.release(holder, forwards);
  return taken;
}

function takenError({ binding, reason }: TakenPort): WeftError {
  return new WeftError(
    "PORT_IN_USE",
    `another process is bound to ${formatHostPort(binding)}. It receives no traffic, but connections that need weft's proxy will fail until it exits`,
    { cause: reason },
  );
}

/** The backends for a service's ports, and the client address families handled by NAT. */
export interface MeshTargets {
  readonly families: readonly Family[];
  readonly targets: readonly BalancerTarget[];
  /** Addresses of the tasks that this host can only reach with source NAT. */
  readonly masqueraded: readonly IpAddress[];
}

/** Returns the sockets and NAT rules that forward a service's published ports to its backends. */
export function meshPlan(
  context: CnmContext,
  { id, network, balance, open }: HostServiceRecord,
  { families, targets, masqueraded }: MeshTargets,
): readonly Wanted[] {
  if (open.length === 0 || !isHostAttached(context, network)) return [];
  const forwards = open.flatMap(forwardsOf);
  const taken = forwards.filter((forward) => context.lostPorts.get(id)?.has(formatHostPort(forward)));
  const rules = open.flatMap((port): Wanted[] => {
    const entries = entriesOf(port, families);
    // Flush conntrack, or an active UDP client would never notice the port opening or closing.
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
    const sockets = reservedPorts({
      holder: holderOf(port),
      forwards: reservedForwards(context, [port]),
      keepsConnections: true,
    });
    // If the port is bound to a specific address, flush conntrack when its sockets change. The reserved-port
    // entry can't trigger the flush, because all addresses share that entry.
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
  const sourceNat = planMeshSourceNat(masqueraded).map((object) => ({ object }));
  return [...sourceNat, ...rules, ...taken.flatMap(planTakenPort)];
}

/** Returns the destinations for a port's NAT rules: its bound addresses, or a wildcard per family. */
function entriesOf(
  port: OpenMeshPort,
  families: readonly Family[],
): readonly { readonly family: Family; readonly hostAddress?: IpAddress }[] {
  if (port.hostAddress === undefined) return families.map((family) => ({ family }));
  return forwardsOf(port)
    .map(({ hostAddress }) => ({ family: familyOf(hostAddress), hostAddress }))
    .filter(({ family }) => families.includes(family));
}
