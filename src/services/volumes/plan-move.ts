// Decides what a move includes, and checks what it can before any task is stopped.

import { isGlobal, isJob } from "../../api/index.ts";
import { type ClusterNode, type ManagerDeps, type NodeRecord, nodeTable } from "../../cluster/index.ts";
import { type Id, newId, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { Services } from "../manager/services.ts";
import { matches } from "../model/constraints.ts";
import { mayBeRunning, type ServiceRecord, serviceTable } from "../model/records.ts";
import type { MoveRecord, VolumeRef } from "../model/volume-move.ts";
import { describeRequirement, unmetRequirement } from "../scheduler/node-filters.ts";
import { NodeLoad } from "../scheduler/node-load.ts";
import { templateOf } from "../scheduler/task-template.ts";
import { distinctSlots, isPath, projectOf, slotsOf, storageUses, volumeKind } from "../storage/mounts.ts";
import { anonymousCopies, isOn, pinsOf, type StorageView, viewOf } from "../storage/pins.ts";
import { isBound } from "../storage/record.ts";
import { assertUnused, callOn, inspectOn } from "./protocol.ts";

/** The volumes that one replica needs on the same node. */
export interface Replica {
  readonly service: ServiceRecord;
  readonly slot: number;
  readonly volumes: readonly string[];
}

/** Returns the replicas that use any of `names` on a node, or would if they were running. */
export function replicasUsing(reader: StoreReader, id: Id, names: readonly string[]): readonly Replica[] {
  const node = nodeTable.get(reader, id);
  const view = viewOf(reader);
  const replicas = serviceTable.list(reader).flatMap((service) => {
    const own = view.storage.usedBy(service.spec.Name).filter(({ record }) => record.node.id === id);
    const isEligible = node !== undefined && matches(node, service.spec.Constraints);
    const eligible = isEligible ? [...distinctSlots(service), ...slotsOf(service)] : [];
    return Array.from(new Set([...own.map(({ user }) => user.slot), ...eligible]), (slot) => ({
      service,
      slot,
      volumes: volumesOf(view, service, slot, node),
    }));
  });
  return replicas.filter(({ volumes }) => volumes.some((name) => names.includes(name)));
}

function volumesOf(
  view: StorageView,
  service: ServiceRecord,
  slot: number,
  node?: NodeRecord,
): readonly string[] {
  const named = storageUses(service, slot, node).filter(
    ({ source, mount }) => !isPath(source) && volumeKind(mount.Volume) === "local",
  );
  const sources = [...named, ...anonymousCopies(view, service, slot)].map(({ source }) => source);
  return [...sources, projectOf(service.spec)?.Volume ?? []].flat();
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
    const bindings = viewOf(store).storage.copiesOf(name).filter(isBound);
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
  const view = viewOf(reader);
  const names = move.volumes.map(({ name }) => name);
  for (const { service, slot, volumes } of replicasUsing(reader, move.from, names)) {
    const { Name, Constraints } = service.spec;
    // The move would interrupt the job and run it a second time.
    if (isJob(service.spec) && index.tasksOf(service.id).some(mayBeRunning))
      throw conflict(`job ${Name} is using it. Try again when the job has finished`);
    if (isGlobal(service.spec)) throw conflict(`global service ${Name} uses it. Remove the service first`);
    const directory = pinsOf(view, service, slot).find((pin) => isPath(pin.source) && !isOn(pin, id))
      ?.copies[0];
    if (directory !== undefined)
      throw conflict(
        `service ${Name} also keeps data in directory ${directory.source} on ${directory.node.hostname}. Scale it to 0, copy the directory to ${hostname}, and run weft service update --failover auto ${Name} to let it leave`,
      );
    if (!matches(target, Constraints))
      throw conflict(
        `the constraints of service ${Name} exclude node ${hostname}. Change them to allow both nodes`,
      );
    if (volumesOf(view, service, slot, target).some((name) => !volumes.includes(name)))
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
