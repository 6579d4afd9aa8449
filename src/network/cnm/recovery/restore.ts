import { WeftError } from "../../../core/index.ts";
import { isKernelError } from "../../../linux/kernel/index.ts";
import type { ReconcileStep, Wanted } from "../../../linux/reconciler/index.ts";
import { type BuiltinAllocator, restoreLeases } from "../../ipam/index.ts";
import { reserveMeshPorts } from "../balancing/mesh.ts";
import { putNetwork } from "../balancing/set-services.ts";
import { applySandbox } from "../commit/apply.ts";
import type { CnmContext } from "../context/context.ts";
import { restoreGateways } from "../endpoints/gateway.ts";
import { recordChangedFacts } from "../host-facts/changed-facts.ts";
import { recordHostResolvConf } from "../host-facts/host-resolv-conf.ts";
import { endpointPlan } from "../plans/endpoint-plan.ts";
import { firewallChange } from "../plans/firewall-plan.ts";
import { driverPlans, networkPlan } from "../plans/network-plan.ts";
import { endpointOwner, networkOwner, remoteOwner, sandboxOwner } from "../plans/owners.ts";
import { policyChanges } from "../plans/policies/policy-plans.ts";
import { remotePlan } from "../plans/remote-plan.ts";
import { hostResolverOwner, hostResolverPlan } from "../plans/resolver/host-resolver.ts";
import { listenerType } from "../plans/resolver/resolver.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { servicePlans } from "../plans/services/service-plans.ts";
import { attachmentsOf } from "../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { recordDeletion } from "../sandboxes/delete-sandbox.ts";
import { resume } from "./interrupted-removals.ts";
import { detectFirewalls } from "./other-firewalls.ts";
import { reservePorts } from "./port-recovery.ts";

/**
 * Restores host state at startup, which also covers crash recovery: loads the records, computes the plans,
 * diffs them against the kernel, applies the differences, and finishes interrupted deletions. Individual
 * failures are reported as events and don't abort the restore.
 */
export async function restore(context: CnmContext, allocator: BuiltinAllocator): Promise<void> {
  context.tables.load(context.store);
  requireDrivers(context);
  restorePools(context, allocator);
  await undoInterruptedCalls(context);
  await deleteLostSandboxes(context);
  recordHostResolvConf(context);
  reservePorts(context);
  for (const service of context.tables.services.all()) reserveMeshPorts(context, service, { onlyOpen: true });
  tryDetectFirewalls(context);
  await recordChangedFacts(context).catch((error: unknown) => reportFailure(context, "host facts", error));
  const creating = stageAll(context);
  const { failures } = await resume(context, { repeatEffectsOf: creating });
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
  markReady(context, failed);
  restoreGateways(context, ({ endpoint }, error) =>
    reportFailure(context, endpointOwner(endpoint.id), error),
  );
}

/**
 * Throws DRIVER_NOT_FOUND if a network's driver is missing. Without the driver the network can't be planned,
 * and its objects would be deleted as orphans. Plugins don't have to be running yet.
 */
function requireDrivers(context: CnmContext): void {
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

function restorePools(context: CnmContext, allocator: BuiltinAllocator): void {
  const poolIds: string[] = [];
  for (const { ipamDriver, pools } of context.tables.networks.all()) {
    if (ipamDriver === allocator.name) poolIds.push(...pools.map(({ poolId }) => poolId));
  }
  restoreLeases(allocator, context.store, poolIds);
}

/**
 * Marks networks and endpoints for deletion if weft crashed during a call to their driver, since it is
 * unknown whether the call succeeded.
 */
async function undoInterruptedCalls(context: CnmContext): Promise<void> {
  for (const network of [...context.tables.networks.all()]) {
    if (network.state === "creating" && network.driverState === undefined) {
      context.tables.freeNetworkName(network.name);
      await putNetwork(context, { ...network, state: "deleting" });
    }
  }
  for (const endpoint of [...context.tables.endpoints.all()]) {
    const { join, state } = endpoint;
    // The crash may have happened before the sandbox was persisted.
    const joined = join?.result !== undefined && context.tables.sandboxes.get(join.sandbox) !== undefined;
    const joining = join !== undefined && !joined && join.leaving !== true;
    // An endpoint that existed before the interrupted join is kept.
    const creating = state === "creating" && join?.result === undefined;
    if (!joining && !creating) continue;
    if (creating) context.tables.freeEndpointName(endpoint.network, endpoint.name);
    await setEndpoint(context, {
      ...endpoint,
      state: creating ? "deleting" : state,
      join: join === undefined ? undefined : { ...join, leaving: true },
    });
  }
}

/**
 * Schedules deletion of sandboxes whose namespace is gone and cannot be recreated, because it was externally
 * owned or contained a plugin's link. This happens after a reboot, or when a container engine removes a
 * namespace while weft is down.
 */
async function deleteLostSandboxes(context: CnmContext): Promise<void> {
  for (const sandbox of [...context.tables.sandboxes.all()])
    if (sandbox.state !== "deleting" && hasLostNetns(context, sandbox))
      await recordDeletion(context, sandbox, context.tables.endpointsIn(sandbox.id));
}

function hasLostNetns(context: CnmContext, { id, externalNetns, externalIdentity }: SandboxRecord): boolean {
  const hasPluginLink = attachmentsOf(context, id).some(
    ({ network }) => context.drivers.get(network.driver)?.capabilities.imperative,
  );
  if (externalIdentity === undefined && !hasPluginLink) return false;
  try {
    const identity = context.facts.netnsIdentity(externalNetns ?? context.paths.netns(id));
    return externalIdentity !== undefined && identity !== externalIdentity;
  } catch (error) {
    return isKernelError(error, "ENOENT");
  }
}

/** Detects other firewalls. Failure is not fatal, because weft's own rules don't depend on them. */
function tryDetectFirewalls(context: CnmContext): void {
  try {
    detectFirewalls(context);
  } catch (error) {
    reportFailure(context, "firewall detection", error);
  }
}

/** Rebuilds the desired state from the records. Returns the owners whose creation was interrupted. */
function stageAll(context: CnmContext): Set<string> {
  const creating = new Set<string>();
  const stage = (owner: string, plan: () => readonly Wanted[], state: string) => {
    try {
      context.reconciler.stage(new Map([[owner, plan()]]));
      if (state === "creating") creating.add(owner);
    } catch (error) {
      reportFailure(context, owner, error);
    }
  };
  for (const [owner, wanted] of firewallChange(context)) {
    context.otherFirewalls.owners.add(owner);
    stage(owner, () => wanted, "ready");
  }
  for (const [owner, wanted] of driverPlans(context)) stage(owner, () => wanted, "ready");
  const { networks, endpoints, sandboxes, remotes, services } = context.tables;
  for (const network of networks.all()) {
    if (network.state !== "deleting" && !network.configOnly)
      stage(networkOwner(network.id), () => networkPlan(context, network), network.state);
  }
  for (const sandbox of sandboxes.all()) {
    if (sandbox.state === "deleting") continue;
    const plan = () => sandboxPlan(context, sandbox, attachmentsOf(context, sandbox.id));
    stage(sandboxOwner(sandbox.id), plan, sandbox.state);
  }
  for (const endpoint of endpoints.all()) {
    if (
      endpoint.state === "deleting" ||
      endpoint.join?.result === undefined ||
      endpoint.join.leaving === true
    )
      continue;
    stage(endpointOwner(endpoint.id), () => endpointPlan(context, endpoint), endpoint.state);
  }
  for (const remote of remotes.all())
    stage(remoteOwner(remote.id), () => remotePlan(context, remote), "ready");
  for (const [owner, wanted] of servicePlans(context, [...services.all()]))
    stage(owner, () => wanted, "ready");
  stage(hostResolverOwner, () => hostResolverPlan(context), "ready");
  for (const [owner, wanted] of policyChanges(context, new Map())) stage(owner, () => wanted, "ready");
  return creating;
}

/** Marks restored records as ready. Failed ones stay `creating` and are retried at next startup. */
function markReady(context: CnmContext, failed: ReadonlySet<string>): void {
  const { networks, endpoints, sandboxes } = context.tables;
  for (const record of [...networks.all()]) {
    if (record.state !== "creating" || failed.has(networkOwner(record.id))) continue;
    const ready: NetworkRecord = { ...record, state: "ready" };
    networks.set(ready);
    context.store.transactLater((transaction) => networks.putReady(transaction, ready.id));
  }
  for (const record of [...endpoints.all()]) {
    if (record.state !== "creating" || record.join?.leaving === true) continue;
    if (failed.has(endpointOwner(record.id))) continue;
    const ready: EndpointRecord = { ...record, state: "ready" };
    context.tables.setEndpoint(ready);
    context.store.transactLater((transaction) => endpoints.putReady(transaction, ready.id));
  }
  for (const record of [...sandboxes.all()]) {
    if (record.state !== "creating" || failed.has(sandboxOwner(record.id))) continue;
    const ready = { ...record, state: "ready" as const };
    sandboxes.set(ready);
    context.store.transactLater((transaction) => sandboxes.putReady(transaction, ready.id));
  }
}

async function setEndpoint({ store, tables }: CnmContext, record: EndpointRecord): Promise<void> {
  await store.transact((transaction) => tables.endpoints.put(transaction, record));
  tables.setEndpoint(record);
}

function reportFailure(context: CnmContext, what: string, error: unknown): void {
  context.events.emit({ event: "restore-failed", what, error });
}

/** How many alternative ports to try before leaving a sandbox without a resolver. */
const maxAttempts = 32;

/**
 * Returns the affected sandbox if the step failed because a process inside it took the resolver's port while
 * weft was down. Returns undefined for any other failure.
 */
function sandboxWithoutPort(
  context: CnmContext,
  step: ReconcileStep,
  error: unknown,
): SandboxRecord | undefined {
  const { object } = step;
  if (object.kind !== "resource" || object.type !== listenerType || !isKernelError(error, "EADDRINUSE"))
    return undefined;
  return [...context.tables.sandboxes.all()].find(({ id }) => id === object.id);
}

/** Moves a sandbox's resolver to the next free port. Throws the last error if all attempts fail. */
async function moveResolver(context: CnmContext, sandbox: SandboxRecord): Promise<void> {
  let moved = sandbox;
  for (let attempt = 1; ; attempt++) {
    moved = { ...moved, dnsPort: moved.dnsPort + 1 };
    try {
      await context.store.transact((transaction) => context.tables.sandboxes.put(transaction, moved));
      context.tables.sandboxes.set(moved);
      await applySandbox(context, moved);
      return;
    } catch (error) {
      if (attempt === maxAttempts || !isKernelError(error, "EADDRINUSE")) throw error;
    }
  }
}
