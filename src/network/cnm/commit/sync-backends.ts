import {
  familyOf,
  groupBy,
  type Id,
  type IpAddress,
  inSlices,
  protocolNumbers,
} from "../../../core/index.ts";
import { type Effect, hostNetns } from "../../../linux/kernel/index.ts";
import { hasMeshIpv6 } from "../../drivers/index.ts";
import type { VirtualService } from "../../load-balancer/index.ts";
import { clientPlans } from "../plans/planner.ts";
import { withDerivedAddress } from "../plans/services/mesh-ipv6.ts";
import {
  backendsOn,
  type ServingEndpoint,
  targetsOf,
  usesStartingTasks,
} from "../plans/services/service-plans.ts";
import type { PlanView } from "../plans/view.ts";
import { isConnected } from "../records/endpoint-state.ts";
import { awaitsNetns } from "../records/lookups.ts";
import { applyServices } from "./apply.ts";
import type { CommitContext } from "./commit-context.ts";
import { servicePlans } from "./dependencies.ts";

/** Batch size, in slot writes. */
const writesPerSlice = 1000;
/** The fixed cost of updating one service in one sandbox, in slot writes. */
const writesPerUpdate = 18;

/**
 * Reconciles the services backed by the `changed` endpoints. `changed` has each endpoint's old state, new
 * state, or both. Never rejects; failures are emitted as events.
 */
export async function syncBackends(
  context: CommitContext,
  changed: readonly ServingEndpoint[],
): Promise<void> {
  const ids = new Set(changed.flatMap(({ backend }) => backend?.service ?? []));
  if (ids.size === 0) return;
  const services = [...ids].flatMap((id) => context.tables.services.get(id) ?? []);
  const groups = groupBy(services, ({ network }) => network);
  for (const [network, group] of groups) {
    // Next to a ready task, a starting one has DNS names but no slots, so it doesn't affect other sandboxes.
    const current = changed.some(({ backend }) => backend?.isStarting) && backendsOn(context, network);
    const hasSlots = current && group.some((one) => usesStartingTasks(one, current.get(one.id) ?? []));
    const changes = changed.filter(({ backend }) => backend && (hasSlots || !backend.isStarting)).length;
    await applyBackends(context, network, group, changes);
  }
  const backends = new Map([...groups.keys()].flatMap((network) => [...backendsOn(context, network)]));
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
function flushFlows(context: CommitContext, service: VirtualService, dead: ReadonlySet<IpAddress>): void {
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
      await applyBackends(context, network, [service], 1);
  });
}

/** Returns the conntrack flushes for the connections that reach a service's tasks through its published ports. */
export function meshFlushes(view: PlanView, service: VirtualService): readonly Effect[] {
  const backends = backendsOn(view, service.network).get(service.id) ?? [];
  return backends.flatMap(({ addresses }) => addresses.flatMap((task) => meshFlowsTo(view, service, task)));
}

/**
 * Updates the load-balancing rules to match the current backends. `changes` is the number of backends added
 * or removed. Concurrent sandbox updates are coalesced, since hundreds of tasks can start in a row.
 */
async function applyBackends(
  context: CommitContext,
  network: Id,
  services: readonly VirtualService[],
  changes: number,
): Promise<void> {
  await applyServices(context, servicePlans(context, services));
  context.rebalanced.emit();
  const withVips = services.filter(({ vips }) => vips.length > 0); // only a VIP has rules in sandboxes
  if (withVips.length === 0 || changes === 0) return;
  await context.backendChanges.add(withVips.map(({ id }) => id).join(), changes, (counts) =>
    applyInSandboxes(
      context,
      network,
      withVips,
      counts.reduce((sum, count) => sum + count),
    ),
  );
}

/**
 * Updates the load-balancing rules in every sandbox on a network. Each sandbox needs its own transaction, and
 * any node can cause task churn, so the work is done in batches, each using the latest records.
 */
async function applyInSandboxes(
  context: CommitContext,
  network: Id,
  services: readonly VirtualService[],
  changes: number,
): Promise<void> {
  const writes = services.length * writesPerUpdate + changes;
  for await (const clients of inSlices(
    context.tables.endpointsOn(network),
    Math.ceil(writesPerSlice / writes),
  ))
    await applyServices(
      context,
      services.map((service) => clientPlans(service, clients)),
    );
}

/** Returns the conntrack flushes for a dead task, so that its clients fail over to a live one. */
function flowsTo(context: CommitContext, service: VirtualService, task: IpAddress): Effect[] {
  const { network, vips } = service;
  const flows = { effect: "delete-flows", family: familyOf(task), replySource: task } as const;
  const vip = vips.find((one) => familyOf(one) === flows.family);
  if (vip === undefined) return [];
  const sandboxes = context.tables
    .endpointsOn(network)
    .filter(isConnected)
    .flatMap(({ join }) => context.tables.sandboxes.get(join.sandbox) ?? [])
    .filter((sandbox) => !awaitsNetns(sandbox));
  const clients = sandboxes.map(({ id }) => context.paths.netns(id));
  if (context.tables.networks.get(network)?.exposed === true) clients.push(hostNetns);
  return [
    ...meshFlowsTo(context, service, task),
    ...clients.map((netns) => ({ ...flows, netns, originalAddress: vip, isSandboxVip: netns !== hostNetns })),
  ];
}

function meshFlowsTo({ tables }: PlanView, { network, ports }: VirtualService, task: IpAddress): Effect[] {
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
