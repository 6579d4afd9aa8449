import { addressPart, type Family, familyOf, type Id, type IpAddress } from "../../../../core/index.ts";
import type { KernelObject, NetnsRef } from "../../../../linux/kernel/index.ts";
import type { OwnerId, Wanted } from "../../../../linux/reconciler/index.ts";
import { hasMeshIpv6 } from "../../../drivers/index.ts";
import {
  assignSlots,
  type Backend,
  type BalancerTarget,
  hasMeshPorts,
  planExposedVip,
  planMeshReplies,
  planPinnedVip,
  planVip,
  type VirtualService,
} from "../../../load-balancer/index.ts";
import type { CnmContext } from "../../context/context.ts";
import { awaitsNetns, networkOf } from "../../records/lookups.ts";
import type { EndpointRecord, HostServiceRecord } from "../../records/records.ts";
import { activeAddresses } from "../disabled-ipv6.ts";
import { natSysctls } from "../nat-sysctls.ts";
import { serviceOwner } from "../owners.ts";
import { isUnfiltered } from "../policies/members.ts";
import { published } from "../resolver/resolver.ts";
import { withMeshAddress } from "./mesh-ipv6.ts";
import { isHostAttached, type MeshTargets, meshPlan } from "./mesh-plan.ts";

/** The fields of a local or remote endpoint that matter for load balancing. */
export interface ServingEndpoint {
  readonly backend?: Backend | undefined;
  readonly addresses: readonly IpAddress[];
  /** Unset for a remote endpoint. */
  readonly sandbox?: Id | undefined;
  /** Undefined for a local endpoint. */
  readonly node?: Id | undefined;
  readonly silent?: true | undefined;
  readonly away?: true | undefined;
}

/** An owner and its new desired objects. */
export type PlanChange = readonly [OwnerId, readonly Wanted[]];

/**
 * Computes the desired state of services on the host and in sandboxes. A removed service gets an empty plan.
 */
export function servicePlans(context: CnmContext, services: readonly VirtualService[]): PlanChange[] {
  return byNetwork(services).flatMap((group) => [
    ...hostPlans(context, group),
    ...sandboxPlans(context, group, endpointsOn(context, group.network)),
  ]);
}

/** A set of services on the same network. */
export interface ServiceGroup {
  readonly network: Id;
  readonly ids: readonly Id[];
}

/** Groups services by network, so that each network's backends only need to be listed once. */
export function byNetwork(services: readonly VirtualService[]): readonly ServiceGroup[] {
  return [...new Set(services.map(({ network }) => network))].map((network) => ({
    network,
    ids: services.flatMap((service) => (service.network === network ? [service.id] : [])),
  }));
}

/**
 * Computes the desired host state for services: DNS names, host-accessible VIPs and routing mesh ports. A
 * service that is published on several networks has one set of rules, so all of its networks are updated
 * together.
 */
export function hostPlans(context: CnmContext, { ids }: ServiceGroup): PlanChange[] {
  const { services } = context.tables;
  const published = [...services.all()].filter((service) => hasMeshPorts(service) && !service.isDraining);
  const names = new Set(ids.map((id) => services.get(id)?.name));
  const siblings = published.filter(({ name }) => names.has(name)).map(({ id }) => id);
  const backends = new Map<Id, ReturnType<typeof backendsOn>>();
  const backendsOf = ({ id, network }: VirtualService) => {
    if (!backends.has(network)) backends.set(network, backendsOn(context, network));
    return backends.get(network)?.get(id) ?? [];
  };
  return [...new Set([...ids, ...siblings])].map((id) => {
    const service = services.get(id);
    if (service === undefined || service.isDraining) return [serviceOwner(id), []];
    // Tasks trust the ingress node to check mesh clients, so a node that can't must not forward them.
    const parts = published.filter(
      ({ name, network }) =>
        name === service.name && isHostAttached(context, network) && !isUnfiltered(context, network),
    );
    const mesh = meshPlan(context, service, meshTargets(context, parts, backendsOf, service.balance));
    const own = backendsOf(service);
    const dns = [...namesPlan(service, own), ...selfPlan(service, own)];
    return [serviceOwner(id), [...dns, ...exposedVips(context, service, own), ...mesh]];
  });
}

/** Computes the desired host state for all services on a network. */
export function hostPlansOn(context: CnmContext, network: Id): PlanChange[] {
  const services = [...context.tables.services.all()].filter((service) => service.network === network);
  return byNetwork(services).flatMap((group) => hostPlans(context, group));
}

function exposedVips(
  { tables }: CnmContext,
  { network, vips, balance }: VirtualService,
  backends: readonly ServingEndpoint[],
): readonly Wanted[] {
  const { exposed, meshAddresses = [] } = tables.networks.get(network) ?? {};
  if (exposed !== true) return [];
  const [targets, client] = [targetsOf(backends, balance), meshAddresses.join()];
  return vips.flatMap((vip) => planExposedVip(vip, balance, targets, client)).map((object) => ({ object }));
}

/** Returns the backends for a service's published ports. `parts` has one service record per network. */
function meshTargets(
  context: CnmContext,
  parts: readonly VirtualService[],
  backendsOf: (part: VirtualService) => readonly ServingEndpoint[],
  balance: VirtualService["balance"],
): MeshTargets {
  const tasks = parts.flatMap((part) => {
    const primaries = backendsOf(part).filter(({ backend }) => !backend?.secondary && !backend?.isStarting);
    if (!hasMeshIpv6(networkOf(context, part.network))) return primaries;
    return primaries.map((task) => ({ ...task, addresses: withMeshAddress(part.network, task) }));
  });
  // If any task doesn't accept IPv6, all IPv6 clients go through the proxy.
  const accepts = ({ addresses, backend }: ServingEndpoint, family: Family) =>
    hasFamily(addresses, family) && (family === 4 || backend?.acceptsIpv6 !== false);
  const families = ([4, 6] as const).filter((family) =>
    tasks.length > 0
      ? tasks.every((task) => accepts(task, family))
      : parts.every(({ vips }) => hasFamily(vips, family)),
  );
  // Local tasks never need source NAT, because their default route already leads to this host.
  const masqueraded = tasks.flatMap(({ node, backend, addresses }) =>
    node !== undefined && backend?.needsSourceNat ? addresses : [],
  );
  return { families, targets: targetsOf(tasks, balance), masqueraded };
}

function hasFamily(addresses: readonly IpAddress[], family: Family): boolean {
  return addresses.some((address) => familyOf(address) === family);
}

/** Computes the services' load-balancing rules for the sandbox of each client endpoint. */
export function sandboxPlans(
  context: CnmContext,
  { network, ids }: ServiceGroup,
  clients: readonly EndpointRecord[],
): PlanChange[] {
  if (clients.length === 0) return [];
  const backends = backendsOn(context, network);
  return ids.flatMap((id): PlanChange[] => {
    const service = context.tables.services.get(id);
    if (service === undefined) return clients.map((client) => [serviceOwner(id, client.id), []]);
    const planVips = vipPlanner(context, service, targetsOf(backends.get(id) ?? [], service.balance));
    return clients.map((client) => [
      serviceOwner(id, client.id),
      clientPlan(context, client, service, planVips),
    ]);
  });
}

/** Plans a service's VIPs in one sandbox. */
type VipPlanner = (netns: NetnsRef) => readonly KernelObject[];

/** Updates a service's slot assignments once, for all the sandboxes that the result is called for. */
function vipPlanner(
  { vipSlots }: CnmContext,
  { id, vips, balance }: VirtualService,
  targets: readonly BalancerTarget[],
): VipPlanner {
  if (balance === "client") return (netns) => vips.flatMap((vip) => planPinnedVip(netns, vip, targets));
  const assigned = vips.map((vip) => [vip, assignSlots(vip, targets, vipSlots.get(id)?.get(vip))] as const);
  vipSlots.set(id, new Map(assigned));
  return (netns) => assigned.flatMap(([vip, slots]) => planVip(netns, vip, slots));
}

/** Recomputes a sandbox's load-balancing rules after its endpoint joins or leaves a network. */
export function clientPlans(context: CnmContext, client: EndpointRecord): PlanChange[] {
  const services = [...context.tables.services.all()].filter(({ network }) => network === client.network);
  return byNetwork(services).flatMap((group) => sandboxPlans(context, group, [client]));
}

/** Returns a network's local endpoints, including those being removed. */
export function endpointsOn({ tables }: CnmContext, network: Id): readonly EndpointRecord[] {
  return [...tables.endpoints.all()].filter((endpoint) => endpoint.network === network);
}

/** Returns the sandbox to which an endpoint is connected. */
export function connectedSandbox({ join }: EndpointRecord): Id | undefined {
  return join?.result === undefined || join.leaving === true ? undefined : join.sandbox;
}

/** Converts a local endpoint to the same shape as a remote one. */
export function asServing(endpoint: EndpointRecord): ServingEndpoint {
  const { join } = endpoint;
  return {
    backend: join?.backend,
    sandbox: join?.sandbox,
    addresses: activeAddresses(endpoint).map(({ address }) => addressPart(address)),
  };
}

/**
 * Lists a network's backends by service. A backend has weight 0 while a conntrack flush is pending for its
 * address.
 */
export function backendsOn(context: CnmContext, network: Id): ReadonlyMap<Id, readonly ServingEndpoint[]> {
  const local = endpointsOn(context, network).filter(connectedSandbox).map(asServing);
  const backends = new Map<Id, ServingEndpoint[]>();
  for (const endpoint of [...local, ...context.tables.remotes.of(network)]) {
    if (endpoint.backend === undefined) continue;
    const { service } = endpoint.backend;
    const hasToWait = endpoint.addresses.some((address) => context.staleFlows.has(service, address));
    const siblings = backends.get(service) ?? [];
    siblings.push(hasToWait ? { ...endpoint, backend: { ...endpoint.backend, weight: 0 } } : endpoint);
    backends.set(service, siblings);
  }
  return backends;
}

function isReady({ backend, silent }: ServingEndpoint): boolean {
  return backend?.weight !== 0 && silent !== true;
}

/**
 * Whether a task is listed under its service's `peers.` DNS name. Tasks that are still starting are included,
 * so that they can find each other and form a cluster.
 */
function isPeer(endpoint: ServingEndpoint): boolean {
  return isReady(endpoint) || (endpoint.backend?.isStarting === true && endpoint.silent !== true);
}

/**
 * Selects the backends for new connections. Prefers ready tasks on hosts whose daemon is running, because the
 * daemon sets up the return paths to new clients. If no task is ready, falls back to tasks that may still
 * work: a draining task still responds, and an unresponsive host may only have lost its daemon. With `local`
 * balancing, ready tasks on this host take precedence over all others.
 */
export function targetsOf(
  all: readonly ServingEndpoint[],
  balance?: VirtualService["balance"],
): readonly BalancerTarget[] {
  const backends = all.filter(({ backend }) => backend?.isStarting !== true);
  const reachable = backends.filter(({ silent }) => silent !== true);
  const ready = backends.filter(isReady);
  const local = balance === "local" ? ready.filter(({ node }) => node === undefined) : [];
  const chosen =
    [local, ready.filter(({ away }) => away !== true), ready, reachable].find(({ length }) => length > 0) ??
    backends;
  return chosen.flatMap(({ addresses, backend }) =>
    addresses.map((address) => ({ address, weight: backend?.weight || 1 })),
  );
}

/**
 * Returns a service's DNS names. They are registered even if the service has no addresses, so that nothing
 * else can answer queries for them.
 */
function namesPlan(
  { id, network, name, aliases, stack, vips }: VirtualService,
  backends: readonly ServingEndpoint[],
): readonly Wanted[] {
  const names = [name, ...aliases];
  const addressesOf = (some: readonly ServingEndpoint[]) => some.flatMap(({ addresses }) => addresses).sort();
  const [tasks, peers] = [addressesOf(backends.filter(isReady)), addressesOf(backends.filter(isPeer))];
  // If the tasks have disabled IPv6, the IPv6 VIP has no backends.
  const served = vips.filter((vip) => tasks.length === 0 || hasFamily(tasks, familyOf(vip)));
  const specs = [
    { of: "tasks", names: names.map((one) => `tasks.${one}`), addresses: tasks },
    { of: "peers", names: names.map((one) => `peers.${one}`), addresses: peers },
    { of: "service", names, addresses: vips.length === 0 ? tasks : served },
  ] as const;
  return specs.map((spec) => ({ object: published({ network, endpoint: id, stack, ...spec }) }));
}

/**
 * While a service has no ready task, each starting task resolves the service's names to itself. A health check
 * that calls the service by name would otherwise never pass. Ready tasks take precedence, as in Swarm, because
 * clustered software joins them through that name.
 */
function selfPlan(
  { network, name, aliases }: VirtualService,
  backends: readonly ServingEndpoint[],
): readonly Wanted[] {
  if (backends.some(isReady)) return [];
  const names = [name, ...aliases];
  return backends.flatMap(({ backend, sandbox, addresses }) =>
    backend?.isStarting && sandbox !== undefined
      ? { object: published({ of: "self", stack: sandbox, network, endpoint: sandbox, names, addresses }) }
      : [],
  );
}

function clientPlan(
  { tables, paths }: CnmContext,
  client: EndpointRecord,
  service: HostServiceRecord,
  planVips: VipPlanner,
): readonly Wanted[] {
  const { id, vips } = service;
  const connected = connectedSandbox(client);
  const sandbox = connected && tables.sandboxes.get(connected);
  if (sandbox === undefined || awaitsNetns(sandbox) || vips.length === 0) return [];
  const netns = paths.netns(sandbox.id);
  const { join } = client;
  const routesReplies =
    hasMeshPorts(service) &&
    join?.backend?.service === id &&
    !join.backend.secondary &&
    !join.backend.needsSourceNat &&
    !join.backend.isStarting && // `secondary` is not known yet
    join.ifname !== "";
  const vipObjects = planVips(netns);
  const objects: readonly KernelObject[] = [
    // Keep the table while draining: removing a namespace's last NAT chain breaks open connections.
    ...(service.isDraining ? vipObjects.filter(({ kind }) => kind === "nft-table") : vipObjects),
    ...natSysctls(netns, sandbox),
    ...(routesReplies ? planMeshReplies(netns, join.ifname) : []),
  ];
  return objects
    .filter((object) => object.kind !== "sysctl" || !(object.key in sandbox.sysctls)) // the user's value wins
    .map((object) => ({ object }));
}
