import { WeftError } from "../../../core/index.ts";
import { isKernelError } from "../../../linux/kernel/index.ts";
import type { OwnerId, ReconcileStep } from "../../../linux/reconciler/index.ts";
import { type BuiltinAllocator, restoreLeases } from "../../ipam/index.ts";
import { reserveMeshPorts } from "../balancing/mesh.ts";
import { policyChanges } from "../commit/policy-changes.ts";
import type { RecordChanges } from "../commit/save.ts";
import type { RecoveryContext } from "../context/context.ts";
import { gatewayCalls, syncGateway } from "../endpoints/gateway.ts";
import { changedNetworks } from "../host-facts/changed-facts.ts";
import { withNewResolvConf } from "../host-facts/host-resolv-conf.ts";
import { ifIpv6DisabledLater } from "../plans/disabled-ipv6.ts";
import { firewallPlans } from "../plans/firewall-plan.ts";
import { endpointOwner, networkOwner, type OwnedPlan, sandboxOwner } from "../plans/owners.ts";
import { allPlans, Planner, plansFor } from "../plans/planner.ts";
import { listenerType, resolverTypes } from "../plans/resolver/resolver.ts";
import { abandoned, isConnected, markedConnected } from "../records/endpoint-state.ts";
import { attachmentsOf } from "../records/lookups.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";
import { isLive } from "../records/tables.ts";
import { sandboxDeletion } from "../sandboxes/delete-sandbox.ts";
import { resume } from "./interrupted-removals.ts";
import { detectFirewalls } from "./other-firewalls.ts";
import { reservePorts } from "./port-recovery.ts";

/**
 * Restores host state at startup, which also covers crash recovery. The records say what should exist, so nothing
 * is replayed. Individual failures are reported as events and don't abort the restore.
 */
export async function restore(context: RecoveryContext, allocator: BuiltinAllocator): Promise<void> {
  const { tables } = context;
  tables.load(context.store);
  requireDrivers(context);
  restorePools(context, allocator);

  // Decide the fate of unfinished work: whatever can't be completed is marked for removal.
  await context.commit(interruptedCalls(context), "startup");
  for (const sandbox of [...tables.sandboxes.all()])
    if (sandbox.state === "draft" || (isLive(sandbox) && hasLostNetns(context, sandbox)))
      await context.commit(sandboxDeletion(sandbox, tables.endpointsIn(sandbox.id)), "startup");

  // Catch up with what changed on the host while weft was down.
  await context.commit({ sandboxes: withNewResolvConf(context) }, "startup");
  await context.commit({ endpoints: rejoinedEndpoints(context) }, "startup");
  reservePorts(context);
  const { changed: services } = reserveMeshPorts(context, [...tables.services.all()], { onlyOpen: true });
  await context.commit({ services }, "startup");
  tryDetectFirewalls(context);
  await recordChangedFacts(context).catch((error: unknown) => reportFailure(context, "host facts", error));

  // Plan everything, apply the differences to the kernel, and finish the removals.
  stageAll(context);
  const { failures } = await resume(context, {
    acquireFirst: resolverTypes, // running containers are waiting for DNS
    repeatEffectsOf: new Set(unfinishedCreations(context).keys()),
  });
  const failed = new Set<string>();
  for (const { step, error } of failures) {
    for (const owner of context.reconciler.desired.get(step.identity)?.owners.keys() ?? []) failed.add(owner);
    const sandbox = sandboxWithoutPort(context, step, error);
    if (sandbox === undefined) reportFailure(context, step.identity, error);
    else
      await moveResolver(context, sandbox).catch((cause: unknown) =>
        reportFailure(context, step.identity, cause),
      );
  }
  // What failed stays unfinished, and is retried at the next startup.
  for (const [owner, finished] of unfinishedCreations(context))
    if (!failed.has(owner)) await context.commit(finished, "deferred");
  restoreGateways(context);
}

/**
 * Throws DRIVER_NOT_FOUND if a network's driver is missing. Without the driver the network can't be planned,
 * and its objects would be deleted as orphans. Plugins don't have to be running yet.
 */
function requireDrivers(context: RecoveryContext): void {
  const { drivers, ipamDrivers, plugins } = context;
  for (const { name, driver, ipamDriver, configOnly } of context.tables.networks.all()) {
    if (configOnly) continue;
    if (plugins !== undefined && !drivers.has(driver)) drivers.set(driver, plugins.driver(driver));
    if (plugins !== undefined && !ipamDrivers.has(ipamDriver))
      ipamDrivers.set(ipamDriver, plugins.ipamDriver(ipamDriver));
    const missing = [
      ...(drivers.has(driver) ? [] : [`driver ${JSON.stringify(driver)}`]),
      ...(ipamDrivers.has(ipamDriver) ? [] : [`IPAM driver ${JSON.stringify(ipamDriver)}`]),
    ];
    if (missing.length === 0) continue;
    throw new WeftError(
      "DRIVER_NOT_FOUND",
      `network ${name} requires ${missing.join(" and ")}. Open the controller with the required drivers, or delete the network first`,
    );
  }
}

function restorePools(context: RecoveryContext, allocator: BuiltinAllocator): void {
  const poolIds: string[] = [];
  for (const { ipamDriver, pools } of context.tables.networks.all()) {
    if (ipamDriver === allocator.name) poolIds.push(...pools.map(({ poolId }) => poolId));
  }
  restoreLeases(allocator, context.store, poolIds);
}

/** Returns the records that undo the driver calls that a crash interrupted, since they may or may not have worked. */
function interruptedCalls({ tables }: RecoveryContext): RecordChanges {
  const drafts = [...tables.networks.all()].filter(({ state }) => state === "draft");
  return {
    networks: drafts.map((network) => ({ ...network, state: "deleting" })),
    endpoints: [...tables.endpoints.all()].map(abandoned),
  };
}

/**
 * Whether a sandbox's namespace is gone and cannot be recreated, because it was externally owned or contained a
 * plugin's link. This happens after a reboot, or when a container engine removes a namespace while weft is down.
 */
function hasLostNetns(context: RecoveryContext, sandbox: SandboxRecord): boolean {
  const hasPluginLink = attachmentsOf(context, sandbox.id).some(
    ({ network }) => context.drivers.get(network.driver)?.capabilities.imperative,
  );
  return (sandbox.externalIdentity !== undefined || hasPluginLink) && isNetnsGone(context, sandbox);
}

function isNetnsGone(
  context: RecoveryContext,
  { id, externalNetns, externalIdentity }: SandboxRecord,
): boolean {
  try {
    const identity = context.facts.netnsIdentity(externalNetns ?? context.paths.netns(id));
    return externalIdentity !== undefined && identity !== externalIdentity;
  } catch (error) {
    return isKernelError(error, "ENOENT");
  }
}

/** Renews the joins of sandboxes whose namespace must be recreated. They keep their addresses, but no connection. */
function rejoinedEndpoints(context: RecoveryContext): readonly EndpointRecord[] {
  return [...context.tables.sandboxes.all()]
    .filter((sandbox) => isNetnsGone(context, sandbox))
    .flatMap(({ id }) => context.tables.endpointsIn(id).filter(isConnected))
    .map((endpoint) => ({ ...endpoint, join: { ...endpoint.join, since: context.clock.now() } }));
}

/** Detects other firewalls. Failure is not fatal, because weft's own rules don't depend on them. */
function tryDetectFirewalls(context: RecoveryContext): void {
  try {
    detectFirewalls(context);
  } catch (error) {
    reportFailure(context, "firewall detection", error);
  }
}

/** Refreshes the host settings cached in records. Throws KernelError if the host cannot be read. */
async function recordChangedFacts(context: RecoveryContext): Promise<void> {
  await context.commit({ networks: changedNetworks(context) }, "startup");
  const connected = [...context.tables.endpoints.all()].filter(isConnected);
  await context.commit(
    { endpoints: connected.flatMap((one) => ifIpv6DisabledLater(context, one) ?? []) },
    "startup",
  );
}

/** Rebuilds the desired state from the records. A plan that can't be computed or staged is reported and skipped. */
function stageAll(context: RecoveryContext): void {
  const attempt = (what: string, work: () => void) => {
    try {
      work();
    } catch (error) {
      reportFailure(context, what, error);
    }
  };
  const stage = (plans: Iterable<OwnedPlan>) => {
    for (const plan of plans) attempt(plan[0], () => context.reconciler.stage(new Map([plan])));
  };
  const firewalls = firewallPlans(context);
  for (const owner of firewalls.keys()) context.firewallOwners.set(owner, "applied");
  stage(firewalls);
  const planner = new Planner(context);
  for (const ref of allPlans(context))
    attempt("id" in ref ? `${ref.plan}:${ref.id}` : ref.plan, () => stage(planner.plan(ref)));
  for (const [service, slots] of planner.vipSlots) context.vipSlots.set(service, slots);
  stage(policyChanges(context, new Map()));
}

/** Returns the owners whose kernel objects may be incomplete, each with the record that marks it complete. */
function unfinishedCreations({ tables }: RecoveryContext): ReadonlyMap<OwnerId, RecordChanges> {
  const found = new Map<OwnerId, RecordChanges>();
  for (const one of tables.networks.all())
    if (one.state === "creating") found.set(networkOwner(one.id), { networks: [{ ...one, state: "ready" }] });
  for (const one of tables.sandboxes.all())
    if (one.state === "creating")
      found.set(sandboxOwner(one.id), { sandboxes: [{ ...one, state: "ready" }] });
  for (const one of tables.endpoints.all())
    if (one.state === "connecting") found.set(endpointOwner(one.id), { endpoints: [markedConnected(one)] });
  return found;
}

/** Retries the gateway calls that a crash interrupted, in the background so that a slow plugin can't delay startup. */
function restoreGateways(context: RecoveryContext): void {
  for (const { id } of context.tables.sandboxes.all()) {
    if (gatewayCalls(context, id).toRevoke.length === 0) continue;
    const leaving = [...context.tables.endpoints.all()].filter(
      ({ state, join }) => state === "leaving" && join?.sandbox === id,
    );
    // Take the lock now. An operation that got it first could deadlock waiting for this background job.
    const restored = context.locks.run(sandboxOwner(id), async () => {
      // The previous gateway must be revoked before the new one is programmed.
      for (const endpoint of leaving) await context.background.settled(endpointOwner(endpoint.id));
      await syncGateway(context, id).catch((error: unknown) =>
        reportFailure(context, sandboxOwner(id), error),
      );
    });
    context.background.start(sandboxOwner(id), () => restored);
  }
}

function reportFailure(context: RecoveryContext, what: string, error: unknown): void {
  context.events.emit({ event: "restore-failed", what, error });
}

/** How many alternative ports to try before leaving a sandbox without a resolver. */
const maxAttempts = 32;

/**
 * Returns the affected sandbox if the step failed because a process inside it took the resolver's port while
 * weft was down. Returns undefined for any other failure.
 */
function sandboxWithoutPort(
  context: RecoveryContext,
  step: ReconcileStep,
  error: unknown,
): SandboxRecord | undefined {
  const { object } = step;
  if (object.kind !== "resource" || object.type !== listenerType || !isKernelError(error, "EADDRINUSE"))
    return undefined;
  return [...context.tables.sandboxes.all()].find(({ id }) => id === object.id);
}

/** Moves a sandbox's resolver to the next free port. Throws the last error if all attempts fail. */
async function moveResolver(context: RecoveryContext, sandbox: SandboxRecord): Promise<void> {
  let moved = sandbox;
  for (let attempt = 1; ; attempt++) {
    moved = { ...moved, dnsPort: moved.dnsPort + 1 };
    try {
      await context.commit({ sandboxes: [moved] }, "startup");
      await context.replan({ local: plansFor("sandbox", [moved]) });
      return;
    } catch (error) {
      if (attempt === maxAttempts || !isKernelError(error, "EADDRINUSE")) throw error;
    }
  }
}
