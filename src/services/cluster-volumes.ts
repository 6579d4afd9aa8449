// Volume operations that query every node. See model/storage.ts for how volumes are tied to nodes.

import {
  type ClusterVolume,
  type Filters,
  isGlobal,
  type NodeVolumes,
  type ServiceSpec,
  type VolumeRelease,
  type VolumeReleaseRequest,
} from "../api/index.ts";
import { type ClusterNode, findNode, nodeTable, uniqueNameOf } from "../cluster/index.ts";
import { checkVolume, volumeFilter } from "../containers/volumes/index.ts";
import { type Id, unlessError, WeftError } from "../core/index.ts";
import type { StoreReader } from "../core/store/index.ts";
import { type Executors, type StoredVolume, volumesOfTasks } from "./agent/executor.ts";
import { kindOfVolume } from "./agent/task-storage.ts";
import { boundVolumes } from "./manager/routes.ts";
import { Services } from "./manager/services.ts";
import type { StackProblems } from "./manager/stack-problems.ts";
import { assertNodesChecked, checkVolumePlacement } from "./manager/volume-checks.ts";
import { matches } from "./model/constraints.ts";
import { type NodeVolume, surveyRpc, volumesRpc } from "./model/protocol.ts";
import {
  hasEnded,
  mayReturn,
  type ServiceRecord,
  serviceTable,
  taskKey,
  taskTable,
} from "./model/records.ts";
import {
  type Claim,
  claimants,
  claimTable,
  dataTable,
  localVolumes,
  putClaims,
  rebind,
  statefulSlots,
  type VolumeBinding,
  type VolumeClaims,
  volumeBindingKey,
  volumeBindingTable,
} from "./model/storage.ts";
import { type Survey, writtenStorage } from "./model/survey.ts";
import { assertNotMoving } from "./model/volume-move.ts";
import { engineOf, replicasUsing } from "./volumes/plan-move.ts";
import { announceMove } from "./volumes/protocol.ts";

const allNodes = { nodes: "all", idleMs: 15_000 } as const;
/** Stands in for the ID of a service that does not exist yet. */
const noId = "0".repeat(64) as Id; // 64 hexadecimal digits

/**
 * Asks all nodes what the storage rules need to know before `specs` are applied. Also looks up `images`. Asks
 * nothing about services that have never had storage. See {@link assertNoDataInDocker} for what it throws, or
 * adds to `problems`.
 */
export async function surveyStorage(
  node: ClusterNode,
  specs: readonly ServiceSpec[],
  images: readonly (string | undefined)[] = [],
  problems?: StackProblems,
): Promise<Survey> {
  const { store } = node.manager;
  const isChanged = (name: string) => specs.some(({ Name }) => Name === name);
  const stored = serviceTable.list(store);
  const changed = [
    ...specs.map((spec) => ({ id: noId, spec })),
    ...stored.filter(({ spec }) => isChanged(spec.Name)),
  ];
  const written = changed.flatMap(writtenStorage).map(({ source }) => source);
  // A renamed service had its data under another name, but in the same stack.
  const had = dataTable
    .list(store)
    .filter(
      ({ service, stack }) => isChanged(service) || specs.some(({ Name }) => Name.startsWith(`${stack}_`)),
    )
    .map(({ source }) => source);
  const writers = [...changed, ...stored].filter((service) =>
    writtenStorage(service).some(({ source }) => written.includes(source)),
  );
  const request = {
    sources: [...new Set([...written, ...had])],
    images: [...new Set([...images, ...writers.map(({ spec }) => spec.Container.Command.Image)])].filter(
      (image) => image !== undefined,
    ),
  };
  const isNeeded = request.sources.length + request.images.length > 0;
  const [claims, responses] = await Promise.all([
    surveyVolumes(node, specs, problems),
    isNeeded ? node.nodeRpc.collect(surveyRpc, request, allNodes) : [],
  ]);
  return { claims, responses };
}

/**
 * Asks all nodes for existing copies of the services' volumes. Skips the bound volumes of existing services.
 * A recreated service may have run elsewhere since it was bound, for example in Swarm.
 */
function surveyVolumes(
  node: ClusterNode,
  specs: readonly ServiceSpec[],
  problems?: StackProblems,
): Promise<VolumeClaims> {
  const { store } = node.manager;
  const users = new Map<string, ServiceSpec>();
  for (const spec of specs) {
    const isNew = serviceTable.find(store, "name", spec.Name.toLowerCase()).length === 0;
    for (const slot of statefulSlots({ id: noId, spec }))
      for (const { name } of localVolumes({ id: noId, spec }, slot))
        if (isNew || !volumeBindingTable.has(store, volumeBindingKey(spec.Name, slot, name)))
          users.set(name, spec);
  }
  return survey(node, users, problems);
}

/**
 * Asks every node for copies of the volumes in `users`, which maps volume names to services. Ignores copies
 * in a container engine that the service wouldn't use, but see {@link assertNoDataInDocker}.
 */
async function survey(
  { manager, nodeRpc }: ClusterNode,
  users: ReadonlyMap<string, ServiceSpec | undefined>,
  problems?: StackProblems,
): Promise<VolumeClaims> {
  const names = [...users.keys()];
  const responses = names.length === 0 ? [] : await nodeRpc.collect(volumesRpc, { names }, allNodes);
  const isUsable = ({ Name, Engine, RunsImages, Kind }: NodeVolume) => {
    const command = users.get(Name)?.Container.Command;
    return (
      Kind !== "disposable" &&
      (command !== undefined && command.Image === undefined ? Engine === "weft" : RunsImages)
    );
  };
  const claimsFor = (name: string) =>
    responses.flatMap(({ node, items, failure }): readonly Claim[] => {
      const known = claimOf(manager.store, name, node);
      if (failure !== undefined) return [known ?? { node, content: "unknown" }];
      const volume = items.find((item) => item.Name === name && isUsable(item));
      if (volume === undefined) {
        const spec = users.get(name);
        const copies = items.filter(({ Name }) => Name === name);
        const check = () => assertNoDataInDocker(manager.store, node, spec, copies);
        if (problems === undefined || spec === undefined) check();
        else problems.check("service", spec.Name, check);
        return [];
      }
      const created = volume.Created;
      if (isReleased(known, volume)) return [{ node, content: "released", created }];
      if (volume.Kind === "network") return [{ node, content: "network" }];
      return [{ node, content: volume.IsEmpty ? "empty" : "data", created }];
    });
  return new Map(names.map((name) => [name, claimsFor(name)]));
}

/**
 * Throws VOLUME_CONFLICT if a service's first start would ignore data that Swarm or Compose left on an eligible
 * node, because Docker has not been added there. `copies` are the node's copies of one volume.
 */
function assertNoDataInDocker(
  reader: StoreReader,
  id: Id,
  spec: ServiceSpec | undefined,
  copies: readonly NodeVolume[],
): void {
  const copy = copies.find(
    ({ Engine, Kind, IsEmpty }) => Engine === "docker" && Kind === "local" && !IsEmpty,
  );
  const node = nodeTable.get(reader, id);
  if (copy === undefined || node === undefined || spec?.Container.Command.Image === undefined) return;
  if (!matches(node, spec.Constraints) || volumeBindingTable.find(reader, "volume", copy.Name).length > 0)
    return;
  throw new WeftError(
    "VOLUME_CONFLICT",
    `volume ${copy.Name} has data in Docker on ${node.hostname}, but Docker is not connected to weft there. To use the data, run weft engine add docker on ${node.hostname}. To start empty, run weft volume create ${copy.Name} there`,
  );
}

function claimOf(reader: StoreReader, volume: string, node: Id): Claim | undefined {
  return claimTable.get(reader, volume)?.find((claim) => claim.node === node);
}

/** Whether the operator released this copy, rather than an earlier one with the same name. */
function isReleased(claim: Claim | undefined, { Created }: NodeVolume): boolean {
  return claim?.content === "released" && (claim.created ?? Created) === Created;
}

/**
 * Lists the volumes whose data services would no longer see if another executor took over this node's images.
 * Throws manager errors.
 */
export async function volumesLeftBehind(
  node: ClusterNode,
  { runtime, engine }: Executors,
): Promise<readonly string[]> {
  const needed = [...new Set([...volumesOfTasks(node.records), ...(await boundVolumes(node)).keys()])].sort();
  // An engine that doesn't respond may hold any of them.
  const existing = await (engine.isAdded ? engine.volumes().catch(() => undefined) : runtime.volumes());
  const hasData = (volume: StoredVolume) =>
    kindOfVolume(volume) === "local" && volume.Options.device === undefined;
  return needed.filter((name) => existing?.some((volume) => volume.Name === name && hasData(volume)) ?? true);
}

/** Lists each node's volumes and reports missing ones. Throws NOT_A_MANAGER or INVALID_OPTION. */
export async function listVolumes(
  { manager, nodeRpc }: ClusterNode,
  filters: Filters,
): Promise<readonly NodeVolumes[]> {
  const passes = volumeFilter(filters);
  const responses = await nodeRpc.collect(volumesRpc, {}, allNodes);
  const bindings = volumeBindingTable.list(manager.store);
  const removed = new Map(
    bindings
      .filter(({ node }) => !nodeTable.has(manager.store, node.id))
      .map(({ node }) => [node.id, node.hostname]),
  );
  const removedNodes = Array.from(removed, ([node, hostname]) => ({
    node,
    hostname,
    items: [],
    failure: undefined,
  }));
  return [...responses, ...removedNodes].map(({ node, hostname, items, failure }) => {
    const bound = bindings.filter((binding) => binding.node.id === node);
    const absence = failure === undefined && !removed.has(node) ? "missing" : "unknown";
    const projects = bound.filter(({ directory }) => directory !== undefined).map(({ volume }) => volume);
    const row = (Name: string, found?: NodeVolume): ClusterVolume => ({
      Name,
      Labels: found?.Labels ?? {},
      Engine: found?.Engine ?? "",
      Status: found ? "present" : projects.includes(Name) ? "directory" : absence,
      UsedBy: found?.UsedBy ?? [],
      BoundTo: bound.filter(({ volume }) => volume === Name).map(({ service, slot }) => `${service}.${slot}`),
      ...(found && isReleased(claimOf(manager.store, Name, node), found) && { IsReleased: true }),
    });
    const absent = new Set(
      bound.map(({ volume }) => volume).filter((name) => !items.some(({ Name }) => Name === name)),
    );
    const Items = [...items.map((item) => row(item.Name, item)), ...Array.from(absent, (name) => row(name))]
      .filter((volume) => passes({ ...volume, UsedBy: [...volume.UsedBy, ...volume.BoundTo] }))
      .sort((a, b) => a.Name.localeCompare(b.Name));
    return { Node: hostname, Items, Failure: failure };
  });
}

/**
 * Unbinds a volume from a node. The tasks that use the volume then move to another node that has a copy, or
 * start with an empty volume. Throws INVALID_NAME, VOLUME_NOT_FOUND, VOLUME_IN_USE, or VOLUME_CONFLICT if the
 * source or target node is ambiguous.
 */
export async function releaseVolume(
  node: ClusterNode,
  name: string,
  request: VolumeReleaseRequest,
): Promise<VolumeRelease> {
  checkVolume({ Name: name, Options: {} });
  const { store } = node.manager;
  const services = Services.of(node.manager);
  const holder = findHolder(store, name, request.node);
  const Directory = volumeBindingTable.find(store, "volume", name)[0]?.directory;
  const mounts = (service: ServiceRecord, slot: number) =>
    localVolumes(service, slot, holder).some((volume) => volume.name === name);
  const affected = services
    .all()
    .filter(
      (service) =>
        !isGlobal(service.spec) && [1, ...statefulSlots(service)].some((slot) => mounts(service, slot)),
    );
  const found = (await survey(node, new Map([[name, affected[0]?.spec]]))).get(name) ?? [];
  const claims = claimsAfterRelease(store, name, found, holder.id, request.to);
  const nodesWith = (...contents: Claim["content"][]) =>
    claims
      .filter(({ content }) => contents.includes(content))
      .map((claim) => node.nodeRpc.hostnameOf(claim.node));
  const copies = request.to === undefined ? nodesWith("data", "network") : [request.to];

  const engine = engineOf(replicasUsing(store, holder.id, [name]));
  const chosen = await store.transact(
    (transaction) => {
      assertNotMoving(transaction, name);
      putClaims(transaction, new Map([[name, claims]]));
      // With --to, bind the volume to that node now, so that the scheduler can't pick another copy.
      const target =
        request.to === undefined ? undefined : nodeNamed(claimants(transaction, name, "data"), request.to);
      rebind(transaction, name, holder.id, target, node.manager.clock.now());
      for (const service of affected)
        for (const task of services.index.tasksOf(service.id).filter(({ slot }) => mounts(service, slot))) {
          const { spec } = task;
          if (task.node === undefined)
            taskTable.put(transaction, taskKey(task), { ...task, spec: { ...spec, notBefore: 0 } });
          if (task.node !== holder.id || spec.desiredState !== "running") continue;
          // Tasks must stop writing to the released copy, since their replacements would not see that data.
          if (mayReturn(task) || spec.isHeld)
            taskTable.put(transaction, taskKey(task), {
              ...task,
              spec: { ...spec, desiredState: "shutdown" },
            });
          else if (!hasEnded(task))
            throw new WeftError(
              "VOLUME_IN_USE",
              `volume ${name} is in use by task ${task.name}. Run weft service scale ${service.spec.Name}=0 first`,
            );
        }
      // Fail only if it is unclear which copy to use. Volumes are released one at a time, so other conflicts
      // may be temporary.
      if (copies.length === 0 && Directory === undefined)
        for (const service of affected) assertNodesChecked(transaction, service, name);
      if (copies.length > 1) for (const service of affected) checkVolumePlacement(transaction, service);
      return target;
    },
    { afterWatchers: true },
  );
  if (chosen !== undefined) await announceMove(node.nodeRpc, { name, engine }, holder.id, chosen.id);
  return {
    Node: holder.hostname,
    Copies: copies,
    ReleasedCopies: nodesWith("released"),
    ...(Directory && { Directory }),
  };
}

/**
 * Marks a volume's copies as released if they will no longer be used. Throws VOLUME_NOT_FOUND, or
 * VOLUME_CONFLICT if the operator must choose a copy.
 */
function claimsAfterRelease(
  reader: StoreReader,
  volume: string,
  found: readonly Claim[],
  holder: Id,
  to: string | undefined,
): readonly Claim[] {
  const nodesOf = (claims: readonly Claim[]) =>
    claims.flatMap(({ node }) => nodeTable.get(reader, node) ?? []);
  const released = (claim: Claim): Claim => ({ ...claim, content: "released" });
  const others = found.filter(({ node }) => node !== holder);
  if (to === undefined) {
    // A previously released copy may be stale or freshly restored. Guessing could lose data, so ask.
    const earlier = others.filter(({ content }) => content === "released");
    if (earlier.length > 0 && !others.some(({ content }) => content === "data" || content === "network"))
      throw new WeftError(
        "VOLUME_CONFLICT",
        `volume ${volume} has an earlier copy on ${nodesOf(earlier).map(uniqueNameOf).join(", ")}. Choose the copy to use with --to NODE. To start empty, first run weft volume create ${volume} on a node that has no copy`,
      );
    return found.map((claim) => (claim.node === holder ? released(claim) : claim));
  }

  const target = nodeNamed(nodesOf(others.filter(({ content }) => content !== "unknown")), to);
  const chosen = others.find(({ node }) => node === target?.id);
  if (chosen === undefined)
    throw new WeftError(
      "VOLUME_NOT_FOUND",
      nodeNamed(nodeTable.list(reader), to)?.id === holder
        ? `volume ${volume} is already bound to ${to}`
        : `node ${to} does not report a volume ${volume}. Check weft volume ls --all-nodes, or run weft volume create ${volume} there to start empty`,
    );
  const stillBound = volumeBindingTable
    .find(reader, "volume", volume)
    .filter(({ node }) => node.id !== holder);
  return found.map((claim) => {
    if (claim === chosen) return { ...claim, content: claim.content === "network" ? "network" : "data" };
    return claim.content === "unknown" || stillBound.some(({ node }) => node.id === claim.node)
      ? claim
      : released(claim);
  });
}

/** Like {@link findNode}, but returns undefined if none of the nodes matches. */
function nodeNamed<Node extends VolumeBinding["node"]>(
  nodes: readonly Node[],
  reference: string,
): Node | undefined {
  return unlessError("NODE_NOT_FOUND", () => findNode(nodes, reference));
}

/** Returns the node that a volume is bound to or, if it is unbound, the node that has a copy. */
function findHolder(reader: StoreReader, volume: string, wanted: string | undefined): VolumeBinding["node"] {
  const isWanted = (node: VolumeBinding["node"]) =>
    wanted === undefined || nodeNamed([node], wanted) !== undefined;
  const bound = volumeBindingTable
    .find(reader, "volume", volume)
    .flatMap(({ node, supersededBy }) => (wanted && supersededBy ? [node, supersededBy] : [node]))
    .map((node) => nodeTable.get(reader, node.id) ?? node)
    .filter(isWanted);
  const claimed = claimants(reader, volume, "data", "empty", "network").filter(isWanted);
  const holders = bound.length > 0 ? bound : claimed;
  const names = new Set(holders.map(({ hostname }) => hostname));
  if (holders[0] === undefined)
    throw new WeftError(
      "VOLUME_NOT_FOUND",
      `volume ${volume} is not bound to ${wanted ?? "any node"}. See weft volume ls --all-nodes`,
    );
  if (names.size > 1)
    throw new WeftError(
      "VOLUME_CONFLICT",
      `volume ${volume} is bound to ${[...names].sort().join(", ")}. Choose one with --node`,
    );
  return holders[0];
}
