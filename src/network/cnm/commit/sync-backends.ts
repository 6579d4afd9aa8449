import {
  compact,
  familyOf,
  type Id,
  type IpAddress,
  inSlices,
  protocolNumbers,
} from "../../../core/index.ts";
import { type Effect, hostNetns } from "../../../linux/kernel/index.ts";
import { hasMeshIpv6 } from "../../drivers/index.ts";
import type { Backend, VirtualService } from "../../load-balancer/index.ts";
import { type CnmContext, takeDown } from "../context/context.ts";
import { endpointPlan } from "../plans/endpoint-plan.ts";
import { endpointOwner } from "../plans/owners.ts";
import { canReceiveIpv6, withDerivedAddress } from "../plans/services/mesh-ipv6.ts";
import {
  backendsOn,
  byNetwork,
  connectedSandbox,
  endpointsOn,
  hostPlans,
  type PlanChange,
  type ServiceGroup,
  type ServingEndpoint,
  sandboxPlans,
  servicePlans,
  targetsOf,
} from "../plans/services/service-plans.ts";
import { awaitsNetns } from "../records/lookups.ts";
import type { EndpointRecord } from "../records/records.ts";

/** Batch size, in slot writes. */
const writesPerSlice = 1000;
/** The fixed cost of updating one service in one sandbox, in slot writes. */
const writesPerUpdate = 18;

/**
 * Returns an endpoint's record as a backend. If it is about to receive traffic for the first time, loads its
 * sandbox's rules first, and throws KernelError if the kernel rejects them.
 */
export async function admitBackend(
  context: CnmContext,
  previous: EndpointRecord,
  requested: Backend,
): Promise<EndpointRecord> {
  const { join, network } = previous;
  if (join === undefined) return previous;
  // Decide once, even if the service has no ports yet: publishing one doesn't replace the task.
  const needsSourceNat = join.backend ? join.backend.needsSourceNat : !canRouteReplies(context, join.sandbox);
  const acceptsIpv6 = requested.acceptsIpv6 && canReceiveIpv6(context, previous);
  const backend: Backend = {
    ...requested,
    ...compact({ acceptsIpv6 }),
    ...(needsSourceNat && { needsSourceNat }),
  };
  const endpoint = { ...previous, join: { ...join, backend } };
  if (backend.weight > 0 && (join.backend === undefined || join.backend.isStarting))
    await context.reconciler.change(
      new Map(sandboxPlans(context, { network, ids: [backend.service] }, [endpoint])),
    );
  return endpoint;
}

/** The mesh's return path rewrites frames in the egress hook, which newer kernels forbid in a user namespace. */
function canRouteReplies({ tables, facts }: CnmContext, sandbox: Id): boolean {
  return (
    !tables.sandboxes.get(sandbox)?.userNamespace && facts.missingFeature("nftables egress") === undefined
  );
}

/**
 * Installs the service rules and the mesh's IPv6 address in a new backend's sandbox. Call this in the same tick as the endpoint
 * record update, so that the rules exist before any traffic is routed to the backend. Otherwise the task
 * would reset the first routing mesh connections. Never rejects.
 */
export async function prepareBackend(context: CnmContext, endpoint: EndpointRecord): Promise<void> {
  const service = endpoint.join?.backend?.service;
  if (service === undefined) return;
  const rules = sandboxPlans(context, { network: endpoint.network, ids: [service] }, [endpoint]);
  const needsAddress = endpoint.join?.backend?.acceptsIpv6 === true;
  const link: PlanChange[] = needsAddress
    ? [[endpointOwner(endpoint.id), endpointPlan(context, endpoint)]]
    : [];
  await apply(context, [...rules, ...link]);
}

/**
 * Reconciles the services backed by the `changed` endpoints. `changed` has each endpoint's old state, new
 * state, or both. Never rejects; failures are emitted as events.
 */
export async function syncBackends(context: CnmContext, changed: readonly ServingEndpoint[]): Promise<void> {
  const ids = new Set(changed.flatMap(({ backend }) => backend?.service ?? []));
  const services = [...ids].flatMap((id) => context.tables.services.get(id) ?? []);
  // A starting task has DNS names but no slots, so it doesn't affect other sandboxes.
  const changes = changed.filter(({ backend }) => backend !== undefined && !backend.isStarting).length;
  for (const group of byNetwork(services)) await applyBackends(context, group, changes);
  const networks = new Set(services.map(({ network }) => network));
  const backends = new Map([...networks].flatMap((network) => [...backendsOn(context, network)]));
  for (const service of services) {
    const current = backends.get(service.id) ?? [];
    const alive = new Set([
      ...current.filter(({ silent }) => silent !== true).flatMap(({ addresses }) => addresses),
      ...targetsOf(current).map(({ address }) => address),
    ]);
    const dead = [...changed, ...current]
      .filter(({ backend }) => backend?.service === service.id)
      .flatMap(({ addresses }) => addresses.filter((address) => !alive.has(address)));
    if (dead.length > 0) flushFlows(context, service, new Set(dead));
  }
}

/**
 * Flushes conntrack entries for dead tasks in the background, as it takes a few ms per sandbox. New tasks
 * that reuse those addresses are enabled afterward, in one batch.
 */
function flushFlows(context: CnmContext, service: VirtualService, dead: ReadonlySet<IpAddress>): void {
  const { background, reconciler, staleFlows } = context;
  const { id, network } = service;
  const keyOf = (address: IpAddress) => `flows of ${id} to ${address}`;
  for (const address of dead) {
    const done = staleFlows.add(id, address);
    background.start(keyOf(address), async () => {
      try {
        await reconciler.runEffects(flowsTo(context, service, address));
      } finally {
        done();
      }
    });
  }
  background.start(`after the flows of ${id}`, async () => {
    for (const address of dead) await background.settled(keyOf(address));
    const backends = backendsOn(context, network).get(id);
    if (backends?.some(({ addresses }) => addresses.some((address) => dead.has(address))))
      await applyBackends(context, { network, ids: [id] }, 1);
  });
}

/**
 * Flushes the conntrack entries for a service's published ports after it stops publishing on a network. Its
 * tasks on that network have stopped, but gossip may report that too late to trigger the usual flush.
 */
export function flushMeshFlows(context: CnmContext, service: VirtualService): void {
  const backends = backendsOn(context, service.network).get(service.id) ?? [];
  const effects = backends.flatMap(({ addresses }) =>
    addresses.flatMap((task) => meshFlowsTo(context, service, task)),
  );
  context.background.start(`flows of the ports of ${service.id}`, async () => {
    await context.reconciler.runEffects(effects);
  });
}

/**
 * Updates the load-balancing rules to match the current backends. `changes` is the number of backends added
 * or removed. Concurrent sandbox updates are coalesced, since hundreds of tasks can start in a row.
 */
async function applyBackends(context: CnmContext, group: ServiceGroup, changes: number): Promise<void> {
  await apply(context, hostPlans(context, group));
  const ids = group.ids.filter((id) => context.tables.services.get(id)?.vips.length !== 0); // only a VIP has rules in sandboxes
  if (ids.length === 0 || changes === 0) return;
  await context.backendChanges.add(ids.join(), changes, (counts) =>
    applyInSandboxes(
      context,
      { ...group, ids },
      counts.reduce((sum, count) => sum + count),
    ),
  );
}

/**
 * Updates the load-balancing rules in every sandbox on a network. Each sandbox needs its own transaction, and
 * any node can cause task churn, so the work is done in batches, each using the latest records.
 */
async function applyInSandboxes(context: CnmContext, group: ServiceGroup, changes: number): Promise<void> {
  const writes = group.ids.length * writesPerUpdate + changes;
  for await (const slice of inSlices(
    endpointsOn(context, group.network),
    Math.ceil(writesPerSlice / writes),
  )) {
    const clients = slice.flatMap(({ id }) => context.tables.endpoints.get(id) ?? []);
    await apply(context, sandboxPlans(context, group, clients));
  }
}

/** Reconciles the host and its sandboxes with the service records. Never rejects. */
export async function applyServices(context: CnmContext, services: readonly VirtualService[]): Promise<void> {
  if (services.length > 0) await apply(context, servicePlans(context, services));
}

/**
 * Applies changes without rolling back on failure, so that one broken sandbox can't block the rest. This is
 * why it uses takeDown() even to add objects. Failures are emitted as events.
 */
async function apply(context: CnmContext, changes: readonly PlanChange[]): Promise<void> {
  const { removed } = await takeDown(context, new Map(changes));
  removed.catch((error: unknown) => context.events.emit({ event: "follow-failed", what: "services", error }));
}

/** Returns the conntrack flushes for a dead task, so that its clients fail over to a live one. */
function flowsTo(context: CnmContext, service: VirtualService, task: IpAddress): Effect[] {
  const { network, vips } = service;
  const flows = { effect: "delete-flows", family: familyOf(task), replySource: task } as const;
  const vip = vips.find((one) => familyOf(one) === flows.family);
  if (vip === undefined) return [];
  const sandboxes = endpointsOn(context, network)
    .flatMap((endpoint) => connectedSandbox(endpoint) ?? [])
    .flatMap((id) => context.tables.sandboxes.get(id) ?? [])
    .filter((sandbox) => !awaitsNetns(sandbox));
  const clients = sandboxes.map(({ id }) => context.paths.netns(id));
  if (context.tables.networks.get(network)?.exposed === true) clients.push(hostNetns);
  return [
    ...meshFlowsTo(context, service, task),
    ...clients.map((netns) => ({ ...flows, netns, originalAddress: vip, isSandboxVip: netns !== hostNetns })),
  ];
}

function meshFlowsTo({ tables }: CnmContext, { network, ports }: VirtualService, task: IpAddress): Effect[] {
  const addresses = hasMeshIpv6(tables.networks.get(network) ?? {})
    ? withDerivedAddress(network, [task])
    : [task];
  return addresses.flatMap((replySource) =>
    ports.map(({ protocol, hostPort }) => ({
      effect: "delete-flows",
      netns: hostNetns,
      family: familyOf(replySource),
      replySource,
      protocol: protocolNumbers[protocol],
      originalPort: hostPort,
    })),
  );
}
