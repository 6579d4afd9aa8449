import { deepEqual, type Id } from "../../../core/index.ts";
import { hasMeshPorts, type OpenMeshPort, type VirtualService } from "../../load-balancer/index.ts";
import { reportIfFailed } from "../commit/apply.ts";
import type { RecordChanges } from "../commit/save.ts";
import { meshFlushes } from "../commit/sync-backends.ts";
import type { CnmContext } from "../context/context.ts";
import { updateChanged, updateNetworkFacts } from "../host-facts/changed-facts.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { networkOwner } from "../plans/owners.ts";
import { isMeshed } from "../plans/services/mesh-plan.ts";
import { driverOf } from "../plans/view.ts";
import { networkOf } from "../records/lookups.ts";
import type { HostServiceRecord } from "../records/records.ts";
import { isSameHostPort, type MeshProblem, portsOnHost, reserveMeshPorts } from "./mesh.ts";

/** Guards changes to services and host network attachments. Acquire it before any network lock. */
export const servicesLock = "services";

/** Replaces the set of services that this host load-balances. See Controller.setServices(). */
export function setServices(
  context: CnmContext,
  active: readonly VirtualService[],
  hasTasks: (removed: VirtualService) => boolean,
): Promise<readonly MeshProblem[]> {
  const { tables, locks } = context;
  return locks.run(servicesLock, async () => {
    const activeIds = new Set(active.map(({ id }) => id));
    const draining = [...tables.services.all()]
      .filter((service) => !activeIds.has(service.id) && hasTasks(service))
      .map((service): HostServiceRecord => ({ ...service, isDraining: true }));
    const wanted = [...active, ...draining];
    const published = wanted.filter(hasMeshPorts);
    const left = leftByMesh(context, published);
    // Do this first, to free ports that may have moved to another service.
    await commitServices(context, serviceChanges(context, wanted));
    // Their tasks on the old network have stopped, but gossip may report that too late for the usual flush.
    const flushes = left.flatMap((service) => meshFlushes(context, service));
    if (flushes.length > 0)
      context.background.start("flows of moved ports", () => context.reconciler.runEffects(flushes));

    const entries = new Set(published.map(({ network }) => network));
    const problems: MeshProblem[] = [];
    for (const network of entries)
      await enterMesh(context, network).catch((error: unknown) => {
        for (const service of published) if (service.network === network) problems.push({ service, error });
      });

    problems.push(...(await openPorts(context)));

    for (const { id, meshAddresses } of [...tables.networks.all()])
      if (meshAddresses !== undefined && !entries.has(id)) await leaveUnneededMesh(context, id);
    return problems;
  });
}

/** Reclaims service ports that other processes have released. Returns the remaining conflicts. */
export function reclaimMeshPorts(context: CnmContext): Promise<readonly MeshProblem[]> {
  const { tables, lostPorts, locks } = context;
  return locks.run(servicesLock, () =>
    openPorts(
      context,
      [...tables.services.all()].filter(({ id }) => lostPorts.has(id)),
    ),
  );
}

async function openPorts(
  context: CnmContext,
  services: readonly HostServiceRecord[] = [...context.tables.services.all()],
): Promise<readonly MeshProblem[]> {
  const { changed, problems } = reserveMeshPorts(context, services);
  await commitServices(context, { services: changed });
  return problems;
}

/** Service records are saved in the background, because the cluster sends them again after a crash. */
async function commitServices(context: CnmContext, changes: RecordChanges): Promise<void> {
  reportIfFailed(context, "services", await context.commit(changes, "deferred"));
}

/**
 * Finds services that have stopped publishing ports on one network but still publish on another. Returns
 * their records for the old network.
 */
function leftByMesh({ tables }: CnmContext, published: readonly VirtualService[]): readonly VirtualService[] {
  const ids = new Set(published.map(({ id }) => id));
  const names = new Set(published.map(({ name }) => name));
  return [...tables.services.all()].filter(
    ({ id, name, open }) => open.length > 0 && !ids.has(id) && names.has(name),
  );
}

/** Returns the changes that replace the current service records with `wanted`. */
function serviceChanges(context: CnmContext, wanted: readonly VirtualService[]): RecordChanges {
  const { services } = context.tables;
  const ids = new Set(wanted.map(({ id }) => id));
  const gone = [...services.all()].filter(({ id }) => !ids.has(id));
  // Keep a port open when it moves between services, so no other process can grab it. An address-bound port
  // stays open only for the same service, since two services may both want it.
  const open = [...services.all()].flatMap(({ name, open }) => open.map((port) => ({ name, port })));
  const wasOpen = ({ name }: VirtualService, port: OpenMeshPort) =>
    open.some(
      (one) => isSameHostPort(one.port, port) && (port.hostAddress === undefined || one.name === name),
    );
  const changed = wanted
    .map((service) => ({
      ...service,
      open: portsOnHost(context, service).filter((port) => wasOpen(service, port)),
    }))
    .filter((service) => !deepEqual(services.get(service.id), service));
  return { services: changed, removed: { services: gone.map(({ id }) => id) } };
}

/**
 * Attaches the host to a network so that it can reach tasks even with no local sandbox there. The caller must
 * hold {@link servicesLock}. Rolls back and rethrows on driver, store or kernel errors.
 */
export async function enterMesh(context: CnmContext, id: Id): Promise<void> {
  if (networkOf(context, id).meshAddresses !== undefined) return;
  await updateNetworkFacts(context, id);
  await context.locks.run(networkOwner(id), async () => {
    const network = networkOf(context, id);
    const { cluster } = driverOf(context, network.driver);
    try {
      const meshAddresses = await cluster?.enterMesh(driverNetwork(network));
      await context.commit({ networks: [{ ...network, meshAddresses }] });
    } catch (error) {
      cluster?.leaveMesh(driverNetwork(network));
      throw error;
    }
  });
  await updateChanged(context, "now"); // an IPv4-only network now needs IPv6 for the mesh
}

/** Detaches the host from a network that no longer needs host access. Requires {@link servicesLock}. */
export function leaveUnneededMesh(context: CnmContext, id: Id): Promise<void> {
  return context.locks.run(networkOwner(id), async () => {
    const network = context.tables.networks.get(id);
    if (network?.meshAddresses === undefined || network.exposed === true || isMeshed(context, id)) return;
    const detached = { ...network, meshAddresses: undefined };
    await context.commit({ networks: [detached] }, "final");
    driverOf(context, network.driver).cluster?.leaveMesh(driverNetwork(detached));
  });
}
