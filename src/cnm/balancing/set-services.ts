import { hasMeshPorts, type OpenMeshPort, type VirtualService } from "../../balancer/index.ts";
import { deepEqual, type Id } from "../../core/index.ts";
import { type CnmContext, driverOf, networkOf, networkOwner, takeDown } from "../context.ts";
import { driverNetwork } from "../driver-calls.ts";
import { reachRemotes, remotesAfterLeave } from "../endpoints/remote-endpoints.ts";
import { networkPlan } from "../plans.ts";
import type { HostServiceRecord, NetworkRecord } from "../records/records.ts";
import { updateNetworkFacts } from "../recovery/changed-facts.ts";
import { applyServices, forgetMeshFlows } from "./follow-backends.ts";
import { isMeshed, isSameHostPort, portsOnHost, putService, reserveMeshPorts } from "./mesh.ts";

/** Why a service's port of the routing mesh is closed on this host, or is open only by its rules. */
export interface MeshProblem {
  readonly service: VirtualService;
  readonly error: unknown;
}

/** The lock for changes of the services, and of the networks that the host itself is on. It comes before a network's lock. */
export const servicesLock = "services";

/** See Controller.setServices(). */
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
    // This step comes first, because it frees ports that may have moved to another service.
    await applyServices(context, record(context, wanted));
    for (const service of left) forgetMeshFlows(context, service);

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

/** Takes back the ports of services that other programs have given up. Returns those that they still have. */
export function takeLostMeshPorts(context: CnmContext): Promise<readonly MeshProblem[]> {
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

/** Returns the services on those networks into which their ports will no longer lead, while they still lead into others. */
function leftByMesh({ tables }: CnmContext, published: readonly VirtualService[]): readonly VirtualService[] {
  const ids = new Set(published.map(({ id }) => id));
  const names = new Set(published.map(({ name }) => name));
  return [...tables.services.all()].filter(
    ({ id, name, open }) => open.length > 0 && !ids.has(id) && names.has(name),
  );
}

/** Replaces the records of services. Returns the services that are new, changed or gone, and those that have lost a network. */
function record(context: CnmContext, wanted: readonly VirtualService[]): readonly VirtualService[] {
  const { services } = context.tables;
  const ids = new Set(wanted.map(({ id }) => id));
  const gone = [...services.all()].filter(({ id }) => !ids.has(id));
  // A port also stays open if it moves to another service, so that no program gets it in between. A port at one address does not
  // move, because two services may want it.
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
    context.store.transactLater((transaction) => services.save(transaction, id));
  }
  for (const service of changed) putService(context, service);
  const shrunk = wanted.filter(({ name }) => gone.some((one) => one.name === name));
  return [...gone, ...changed, ...shrunk];
}

/**
 * Connects the host itself to a network, so that it reaches the network's tasks without a sandbox of its own there. The caller holds
 * {@link servicesLock}. Throws the errors of the driver, the store and the kernel; then the host is as before.
 */
export async function enterMesh(context: CnmContext, id: Id): Promise<void> {
  if (networkOf(context, id).meshAddresses !== undefined) return;
  await updateNetworkFacts(context, id);
  await context.locks.run(networkOwner(id), async () => {
    const former = networkOf(context, id);
    try {
      const meshAddresses = await driverOf(context, former.driver).cluster?.enterMesh(driverNetwork(former));
      const network = await putNetwork(context, { ...former, meshAddresses });
      await context.reconciler.change(new Map([[networkOwner(id), networkPlan(context, network)]]));
      await reachRemotes(context, id);
    } catch (error) {
      await undoEntry(context, former);
      throw error;
    }
  });
  // A port that is open for another network gets the tasks of this one too.
  const isOpenHere = ({ network, open }: HostServiceRecord) => network === id && open.length > 0;
  await applyServices(context, [...context.tables.services.all()].filter(isOpenHere));
}

/** Undoes an entry that has failed. It does not wait for the store, because a full disk may be the reason. */
function undoEntry(context: CnmContext, former: NetworkRecord): Promise<void> {
  const { networks } = context.tables;
  const { id } = former;
  if (networks.get(id)?.meshAddresses !== undefined)
    context.store.transactLater((transaction) =>
      networks.change(transaction, id, (record) => ({
        ...record,
        meshAddresses: networks.get(id)?.meshAddresses,
      })),
    );
  networks.set(former);
  return withdrawHost(context, former);
}

/** Undoes {@link enterMesh}, unless the network is exposed or has ports of a service. The caller holds {@link servicesLock}. */
export function leaveUnneededMesh(context: CnmContext, id: Id): Promise<void> {
  return context.locks.run(networkOwner(id), async () => {
    const network = context.tables.networks.get(id);
    if (network?.meshAddresses === undefined || network.exposed === true || isMeshed(context, id)) return;
    await withdrawHost(context, await putNetwork(context, { ...network, meshAddresses: undefined }));
  });
}

async function withdrawHost(context: CnmContext, network: NetworkRecord): Promise<void> {
  const { id } = network;
  await takeDown(
    context,
    new Map([[networkOwner(id), networkPlan(context, network)], ...remotesAfterLeave(context, [id])]),
  );
  driverOf(context, network.driver).cluster?.leaveMesh(driverNetwork(network));
}

/** Changes a network's record in the store and then in memory. The caller holds the network's lock. */
export async function putNetwork(
  { store, tables }: CnmContext,
  network: NetworkRecord,
): Promise<NetworkRecord> {
  await store.transact((transaction) => tables.networks.put(transaction, network));
  tables.networks.set(network);
  return network;
}
