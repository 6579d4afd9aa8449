import { deepEqual, type Id } from "../../../core/index.ts";
import { hasMeshPorts, type OpenMeshPort, type VirtualService } from "../../load-balancer/index.ts";
import { applyServices, flushMeshFlows } from "../commit/sync-backends.ts";
import { type CnmContext, takeDown } from "../context/context.ts";
import { programRemotes, remotesAfterLeave } from "../endpoints/remote-endpoints.ts";
import { updateChanged, updateNetworkFacts } from "../host-facts/changed-facts.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { networkPlan } from "../plans/network-plan.ts";
import { networkOwner } from "../plans/owners.ts";
import { isMeshed } from "../plans/services/mesh-plan.ts";
import { driverOf } from "../plans/view.ts";
import { networkOf } from "../records/lookups.ts";
import type { HostServiceRecord, NetworkRecord } from "../records/records.ts";
import { isSameHostPort, portsOnHost, putService, reserveMeshPorts } from "./mesh.ts";

/** An error that prevented this host from opening or reserving a service's routing mesh port. */
export interface MeshProblem {
  readonly service: VirtualService;
  readonly error: unknown;
}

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
    await applyServices(context, record(context, wanted));
    for (const service of left) flushMeshFlows(context, service);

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
  const results = services.map((service) => ({ service, ...reserveMeshPorts(context, service) }));
  await applyServices(
    context,
    results.flatMap(({ service, isChanged }) => (isChanged ? [service] : [])),
  );
  return results.flatMap(({ service, errors }) => errors.map((error) => ({ service, error })));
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

/** Replaces the service records and returns the services whose rules need updating. */
function record(context: CnmContext, wanted: readonly VirtualService[]): readonly VirtualService[] {
  const { services } = context.tables;
  const ids = new Set(wanted.map(({ id }) => id));
  const gone = [...services.all()].filter(({ id }) => !ids.has(id));
  // Keep a port open when it moves between services, so no other process can grab it. Address-bound ports are
  // not handed over, since two services may both want them.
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
  for (const { id } of gone) {
    services.remove(id);
    context.lostPorts.delete(id);
    context.vipSlots.delete(id);
    context.store.transactLater((transaction) => services.save(transaction, id));
  }
  for (const service of changed) putService(context, service);
  const shrunk = wanted.filter(({ name }) => gone.some((one) => one.name === name));
  return [...gone, ...changed, ...shrunk];
}

/**
 * Attaches the host to a network so that it can reach tasks even with no local sandbox there. The caller must
 * hold {@link servicesLock}. Rolls back and rethrows on driver, store or kernel errors.
 */
export async function enterMesh(context: CnmContext, id: Id): Promise<void> {
  if (networkOf(context, id).meshAddresses !== undefined) return;
  await updateNetworkFacts(context, id);
  await context.locks.run(networkOwner(id), async () => {
    const previous = networkOf(context, id);
    try {
      const meshAddresses = await driverOf(context, previous.driver).cluster?.enterMesh(
        driverNetwork(previous),
      );
      const network = await putNetwork(context, { ...previous, meshAddresses });
      await context.reconciler.change(new Map([[networkOwner(id), networkPlan(context, network)]]));
      await programRemotes(context, id);
    } catch (error) {
      await rollBackAttach(context, previous);
      throw error;
    }
  });
  await updateChanged(context, "now"); // an IPv4-only network now needs IPv6 for the mesh
  // Add this network's tasks to ports that are already open for another network.
  const isOpenHere = ({ network, open }: HostServiceRecord) => network === id && open.length > 0;
  await applyServices(context, [...context.tables.services.all()].filter(isOpenHere));
}

/** Rolls back a failed {@link enterMesh}. Doesn't await the store, since the disk may be full. */
function rollBackAttach(context: CnmContext, previous: NetworkRecord): Promise<void> {
  const { networks } = context.tables;
  const { id } = previous;
  if (networks.get(id)?.meshAddresses !== undefined)
    context.store.transactLater((transaction) =>
      networks.change(transaction, id, (record) => ({
        ...record,
        meshAddresses: networks.get(id)?.meshAddresses,
      })),
    );
  networks.set(previous);
  return detachHost(context, previous);
}

/** Detaches the host from a network that no longer needs host access. Requires {@link servicesLock}. */
export function leaveUnneededMesh(context: CnmContext, id: Id): Promise<void> {
  return context.locks.run(networkOwner(id), async () => {
    const network = context.tables.networks.get(id);
    if (network?.meshAddresses === undefined || network.exposed === true || isMeshed(context, id)) return;
    await detachHost(context, await putNetwork(context, { ...network, meshAddresses: undefined }));
  });
}

async function detachHost(context: CnmContext, network: NetworkRecord): Promise<void> {
  const { id } = network;
  await takeDown(
    context,
    new Map([[networkOwner(id), networkPlan(context, network)], ...remotesAfterLeave(context, [id])]),
  );
  driverOf(context, network.driver).cluster?.leaveMesh(driverNetwork(network));
}

/** Updates a network record in the store, then in memory. The caller must hold the network lock. */
export async function putNetwork(
  { store, tables }: CnmContext,
  network: NetworkRecord,
): Promise<NetworkRecord> {
  await store.transact((transaction) => tables.networks.put(transaction, network));
  tables.networks.set(network);
  return network;
}
