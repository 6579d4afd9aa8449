import type { VirtualService } from "../../balancer/index.ts";
import { deepEqual, type Id } from "../../core/index.ts";
import { type Context, driverOf, networkOf, networkOwner, takeDown } from "../context.ts";
import { driverNetwork } from "../driver-calls.ts";
import { reachRemotes, remotesAfterLeave } from "../endpoints/remote-endpoints.ts";
import { networkPlan } from "../plans.ts";
import type { NetworkRecord } from "../records/records.ts";
import { updateNetworkFacts } from "../recovery/changed-facts.ts";
import { applyServices } from "./follow-backends.ts";
import { reserveMeshPorts } from "./mesh.ts";

/** Why a service's port of the routing mesh is closed on this host. */
export interface MeshProblem {
  readonly service: VirtualService;
  readonly error: unknown;
}

/** See Controller.setServices(). */
export function setServices(
  context: Context,
  wanted: readonly VirtualService[],
): Promise<readonly MeshProblem[]> {
  const { tables, hostPorts, locks } = context;
  return locks.run("services", async () => {
    // This step comes first, because it frees ports that may have moved to another service.
    await applyServices(context, record(context, wanted));

    const published = wanted.filter(({ ports }) => ports.length > 0);
    const entries = new Set(published.map(({ network }) => network));
    const problems: MeshProblem[] = [];
    for (const network of entries)
      await enterMesh(context, network).catch((error: unknown) => {
        for (const service of published) if (service.network === network) problems.push({ service, error });
      });

    const opened: VirtualService[] = [];
    for (const service of published) {
      const before = hostPorts.size;
      for (const error of reserveMeshPorts(context, service)) problems.push({ service, error });
      if (hostPorts.size !== before) opened.push(service);
    }
    await applyServices(context, opened);

    for (const { id, meshAddresses } of [...tables.networks.all()])
      if (meshAddresses !== undefined && !entries.has(id))
        await locks.run(networkOwner(id), () => leaveMesh(context, id));
    return problems;
  });
}

/** Replaces the records of services. Returns the services that are new, changed or gone. */
function record(
  { tables: { services }, store }: Context,
  wanted: readonly VirtualService[],
): readonly VirtualService[] {
  const ids = new Set(wanted.map(({ id }) => id));
  const gone = [...services.all()].filter(({ id }) => !ids.has(id));
  const changed = wanted.filter((service) => !deepEqual(services.get(service.id), service));
  if (gone.length + changed.length === 0) return [];
  for (const { id } of gone) services.remove(id);
  for (const service of changed) services.set(service);
  for (const { id } of [...gone, ...changed])
    store.transactLater((transaction) => services.save(transaction, id));
  return [...gone, ...changed];
}

/** Connects the host itself to a network, so that it reaches the network's tasks without a sandbox of its own there. */
async function enterMesh(context: Context, id: Id): Promise<void> {
  if (networkOf(context, id).meshAddresses !== undefined) return;
  await updateNetworkFacts(context, id);
  await context.locks.run(networkOwner(id), async () => {
    const former = networkOf(context, id);
    try {
      const meshAddresses = await driverOf(context, former.driver).enterMesh?.(driverNetwork(former));
      const network = await putNetwork(context, { ...former, meshAddresses });
      await context.reconciler.change(new Map([[networkOwner(id), networkPlan(context, network)]]));
      await reachRemotes(context, id);
    } catch (error) {
      await undoEntry(context, former);
      throw error;
    }
  });
}

/** Undoes an entry that has failed. It does not wait for the store, because a full disk may be the reason. */
function undoEntry(context: Context, former: NetworkRecord): Promise<void> {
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

/** Undoes {@link enterMesh}. The caller holds the network's lock. */
async function leaveMesh(context: Context, id: Id): Promise<void> {
  await withdrawHost(
    context,
    await putNetwork(context, { ...networkOf(context, id), meshAddresses: undefined }),
  );
}

async function withdrawHost(context: Context, network: NetworkRecord): Promise<void> {
  const { id } = network;
  await takeDown(
    context,
    new Map([[networkOwner(id), networkPlan(context, network)], ...remotesAfterLeave(context, [id])]),
  );
  driverOf(context, network.driver).leaveMesh?.(driverNetwork(network));
}

async function putNetwork({ store, tables }: Context, network: NetworkRecord): Promise<NetworkRecord> {
  await store.transact((transaction) => tables.networks.put(transaction, network));
  tables.networks.set(network);
  return network;
}
