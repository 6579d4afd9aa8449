import { meshPortsOf, type VirtualService } from "../../balancer/index.ts";
import { familyOf, type IpAddress, inSlices, protocolNumbers } from "../../core/index.ts";
import { type Effect, hostNetns } from "../../kernel/index.ts";
import { awaitsNetns, type CnmContext, takeDown } from "../context.ts";
import type { EndpointRecord } from "../records/records.ts";
import {
  backendsOn,
  byNetwork,
  type Change,
  connectedSandbox,
  endpointsOn,
  hostPlans,
  type ServiceGroup,
  type ServingEndpoint,
  sandboxPlans,
  servicePlans,
  targetsOf,
} from "./service-plans.ts";

/** For how many pairs of a task and a sandbox the rules change in one slice. A pair has up to 40 slots, and mostly one. */
const pairsPerSlice = 100;

/**
 * Gives a backend's own sandbox its rules. Call it in the same tick in which the endpoint's record changes, so that it comes before
 * every rule that leads to the backend. A task resets a connection of the mesh that is older than its rules for answers. Never rejects.
 */
export async function prepareBackend(context: CnmContext, endpoint: EndpointRecord): Promise<void> {
  const service = endpoint.join?.backend?.service;
  if (service === undefined) return;
  await apply(context, sandboxPlans(context, { network: endpoint.network, ids: [service] }, [endpoint]));
}

/**
 * Makes the services of `changed` endpoints match the records. `changed` has each endpoint as it was before the change, as it is
 * now, or both. Never rejects: failures are reported as events.
 */
export async function followBackends(
  context: CnmContext,
  changed: readonly ServingEndpoint[],
): Promise<void> {
  const ids = new Set(changed.flatMap(({ backend }) => backend?.service ?? []));
  const services = [...ids].flatMap((id) => context.tables.services.get(id) ?? []);
  for (const group of byNetwork(services)) await applyBackends(context, group, changed.length);
  const networks = new Set(services.map(({ network }) => network));
  const backends = new Map([...networks].flatMap((network) => [...backendsOn(context, network)]));
  for (const service of services) {
    const now = backends.get(service.id) ?? [];
    const alive = new Set([
      ...now.filter(({ silent }) => silent !== true).flatMap(({ addresses }) => addresses),
      ...targetsOf(now).map(({ address }) => address),
    ]);
    const dead = [...changed, ...now]
      .filter(({ backend }) => backend?.service === service.id)
      .flatMap(({ addresses }) => addresses.filter((address) => !alive.has(address)));
    if (dead.length > 0) forgetFlows(context, service, new Set(dead));
  }
}

/**
 * Forgets the flows to dead tasks in the background, because the kernel searches the flows of each sandbox for some ms. Successors
 * with the same addresses get their connections afterwards, by one change for all of them.
 */
function forgetFlows(context: CnmContext, service: VirtualService, dead: ReadonlySet<IpAddress>): void {
  const { background, reconciler, staleFlows } = context;
  const { id, network } = service;
  const keyOf = (address: IpAddress) => `flows of ${id} to ${address}`;
  for (const address of dead) {
    const noteEnd = staleFlows.add(id, address);
    background.start(keyOf(address), async () => {
      try {
        await reconciler.runEffects(flowsTo(context, service, address));
      } finally {
        noteEnd();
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
 * Forgets the flows from a service's ports into a network that the mesh has left. The tasks there have ended, but gossip may say so
 * only when the service is no longer on the network.
 */
export function forgetMeshFlows(context: CnmContext, service: VirtualService): void {
  const backends = backendsOn(context, service.network).get(service.id) ?? [];
  const effects = backends.flatMap(({ addresses }) =>
    addresses.flatMap((task) => meshFlowsTo(service, task)),
  );
  context.background.start(`flows of the ports of ${service.id}`, async () => {
    await context.reconciler.runEffects(effects);
  });
}

/**
 * Leads services to their present backends, of which `changes` have come or gone. Hundreds of tasks may start in a row, so the changes
 * that come while the sandboxes follow one share the next round.
 */
async function applyBackends(context: CnmContext, group: ServiceGroup, changes: number): Promise<void> {
  await apply(context, hostPlans(context, group));
  const ids = group.ids.filter((id) => context.tables.services.get(id)?.vips.length !== 0); // only a VIP has rules in sandboxes
  if (ids.length === 0) return;
  await context.backendChanges.add(ids.join(), changes, (counts) =>
    applyInSandboxes(
      context,
      { ...group, ids },
      counts.reduce((sum, count) => sum + count),
    ),
  );
}

/**
 * Each sandbox has rules for each task, and any node can change its tasks. So the sandboxes change in slices, and each slice is planned
 * from the records as they are then.
 */
async function applyInSandboxes(context: CnmContext, group: ServiceGroup, changes: number): Promise<void> {
  const backends = backendsOn(context, group.network);
  const tasks = group.ids.reduce((sum, id) => sum + (backends.get(id)?.length ?? 0), changes);
  for await (const slice of inSlices(endpointsOn(context, group.network), Math.ceil(pairsPerSlice / tasks))) {
    const clients = slice.flatMap(({ id }) => context.tables.endpoints.get(id) ?? []);
    await apply(context, sandboxPlans(context, group, clients));
  }
}

/** Makes the host and its sandboxes match the records of services. Never rejects. */
export async function applyServices(context: CnmContext, services: readonly VirtualService[]): Promise<void> {
  if (services.length > 0) await apply(context, servicePlans(context, services));
}

/**
 * Creates and removes objects. It uses takeDown() for both, because that does not undo the whole change after a failure: a sandbox
 * that has deleted weft's rules must not keep the change from the other sandboxes. Failures are reported as events.
 */
async function apply(context: CnmContext, changes: readonly Change[]): Promise<void> {
  const { removed } = await takeDown(context, new Map(changes));
  removed.catch((error: unknown) => context.events.emit({ event: "follow-failed", what: "services", error }));
}

/** Returns the effects that forget the flows to a dead task. A client's next packet then reaches a living task, which resets TCP. */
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
    ...meshFlowsTo(service, task),
    ...clients.map((netns) => ({ ...flows, netns, originalAddress: vip })),
  ];
}

function meshFlowsTo(service: VirtualService, task: IpAddress): Effect[] {
  return meshPortsOf(service).map(({ protocol, hostPort }) => ({
    effect: "delete-flows",
    netns: hostNetns,
    family: familyOf(task),
    replySource: task,
    protocol: protocolNumbers[protocol],
    originalPort: hostPort,
  }));
}
