// Decides what a move includes, and checks what it can before any task is stopped.

import { isGlobal, isJob } from "../../api/index.ts";
import { type ClusterNode, type ManagerDeps, type NodeRecord, nodeTable } from "../../cluster/index.ts";
import { type Id, newId, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { Services } from "../manager/services.ts";
import { matches } from "../model/constraints.ts";
import { mayBeRunning, type ServiceRecord, serviceTable } from "../model/records.ts";
import { localVolumes, pinningDirectories, statefulSlots, volumeBindingTable } from "../model/storage.ts";
import type { MoveRecord, VolumeRef } from "../model/volume-move.ts";
import { describeRequirement, unmetRequirement } from "../scheduler/node-filters.ts";
import { NodeLoad } from "../scheduler/node-load.ts";
import { templateOf } from "../scheduler/task-template.ts";
import { assertUnused, callOn, inspectOn } from "./protocol.ts";

/** The volumes that one replica needs on the same node. */
interface Replica {
  readonly service: ServiceRecord;
  readonly slot: number;
  readonly volumes: readonly string[];
}

/** Returns the replicas that use any of `names` on a node, or would if they were running. */
export function replicasUsing(reader: StoreReader, id: Id, names: readonly string[]): readonly Replica[] {
  const node = nodeTable.get(reader, id);
  const bindings = volumeBindingTable.list(reader).filter((binding) => binding.node.id === id);
  const replicas = serviceTable.list(reader).flatMap((service) => {
    const bound = bindings.filter((binding) => binding.service === service.spec.Name).map(({ slot }) => slot);
    const eligible = node && matches(node, service.spec.Constraints) ? [1, ...statefulSlots(service)] : [];
    return Array.from(new Set([...bound, ...eligible]), (slot) => ({
      service,
      slot,
      volumes: localVolumes(service, slot, node).map(({ name }) => name),
    }));
  });
  return replicas.filter(({ volumes }) => volumes.some((name) => names.includes(name)));
}

/** Plans to move a volume and those tied to it. Throws VOLUME_CONFLICT and the errors of both nodes. */
export async function planMove(
  { nodeRpc, manager }: ClusterNode,
  requested: string,
  from: Id,
  target: NodeRecord,
  signal: AbortSignal,
): Promise<MoveRecord> {
  const { store } = manager;
  const volumes: VolumeRef[] = [];
  const tied = new Set([requested]);
  for (const name of tied) {
    const bindings = volumeBindingTable.find(store, "volume", name);
    if (bindings.some(({ directory }) => directory !== undefined))
      throw conflict(
        `a service that uses it is tied to its node by a relative bind mount. Use a named volume instead`,
      );
    const replicas = replicasUsing(store, from, [name]);
    const volume = { name, engine: engineOf(replicas) };
    const copy = await inspectOn(nodeRpc, from, volume);
    if (name !== requested && bindings.length === 0 && !copy?.isLocal) continue;
    if (bindings.some((binding) => binding.node.id !== from))
      throw conflict(`${name} has separate copies in use on several nodes. See weft volume ls --all-nodes`);
    assertUnused(name, copy?.containers ?? []);
    volumes.push(volume);
    for (const other of replicas.flatMap((replica) => replica.volumes)) tied.add(other);
  }

  const move = { id: newId(manager.random), from, to: target.id, volumes };
  const { state, reason } = manager.statusOf(target.id);
  if (state !== "ready") throw conflict(`node ${target.hostname} is ${state} (${reason})`);
  checkPlacement(manager, store, move, target);
  let bytes = 0; // a running total, because the copies share a disk
  for (const volume of volumes) {
    bytes += Number(await callOn(nodeRpc, from, { ...volume, operation: "check-read" }, signal));
    await callOn(nodeRpc, target.id, { ...volume, operation: "check-write", bytes }, signal);
  }
  return {
    ...move,
    state: "preparing",
    message: "checking mounts and pulling images",
    copiedBytes: 0,
    totalBytes: bytes,
  };
}

/** Returns the engine whose volumes the replicas mount. */
export function engineOf(replicas: readonly Replica[]): VolumeRef["engine"] {
  const command = replicas[0]?.service.spec.Container.Command;
  if (command === undefined) return "any";
  return command.Image === undefined ? "built-in" : "images";
}

/** Throws VOLUME_CONFLICT unless all replicas that use the volumes can run on the target together. */
export function checkPlacement(
  manager: ManagerDeps,
  reader: StoreReader,
  move: Pick<MoveRecord, "from" | "volumes">,
  target: NodeRecord,
): void {
  const { id, hostname, availability } = target;
  if (availability !== "active")
    throw conflict(`node ${hostname} is set to ${availability}. Run weft node activate ${hostname}`);

  const { index } = Services.of(manager);
  const load = new NodeLoad(index.load);
  const names = move.volumes.map(({ name }) => name);
  for (const { service, slot, volumes } of replicasUsing(reader, move.from, names)) {
    const { Name, Constraints } = service.spec;
    // The move would interrupt the job and run it a second time.
    if (isJob(service.spec) && index.tasksOf(service.id).some(mayBeRunning))
      throw conflict(`job ${Name} is using it. Try again when the job has finished`);
    if (isGlobal(service.spec)) throw conflict(`global service ${Name} uses it. Remove the service first`);
    const directory = pinningDirectories(reader, service, slot).find(({ node }) => node.id !== id);
    if (directory !== undefined)
      throw conflict(
        `service ${Name} also keeps data in directory ${directory.source} on ${directory.node.hostname}. Scale it to 0, copy the directory to ${hostname}, and run weft service update --failover auto ${Name} to let it leave`,
      );
    if (!matches(target, Constraints))
      throw conflict(
        `the constraints of service ${Name} exclude node ${hostname}. Change them to allow both nodes`,
      );
    if (localVolumes(service, slot, target).some(({ name }) => !volumes.includes(name)))
      throw conflict(
        `the volume names of service ${Name} depend on the node. Use weft volume export and import`,
      );

    const template = templateOf(service, []);
    const tasks = index.tasksOf(service.id).filter(({ spec }) => spec.desiredState === "running");
    const spread = { count: () => tasks.filter(({ node }) => node === id).length };
    const demand = { service, template, load, spread };
    const unmet = unmetRequirement(target, demand);
    if (unmet !== undefined)
      throw conflict(
        `service ${Name} needs a node that ${describeRequirement(unmet, demand)}, unlike ${hostname}`,
      );
    const task = tasks.findLast((one) => one.slot === slot);
    if (task !== undefined) load.count({ ...task, node: id }, template, 1);
  }
}

function conflict(reason: string): WeftError {
  return new WeftError("VOLUME_CONFLICT", `cannot move the volume: ${reason}`);
}
