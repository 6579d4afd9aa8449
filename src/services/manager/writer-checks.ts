// Decides who may write to a volume or host directory. The nodes refuse a second copy of a program whatever
// happens here (see containers/writers.ts). The managers check first, so that the command fails before it changes
// anything, and record the sharing that the user has asked for.

import { isGlobal, isJob, type Mount, type ServiceSpec } from "../../api/index.ts";
import { type NodeRecord, nodeTable } from "../../cluster/index.ts";
import { type Program, programOf } from "../../containers/index.ts";
import { deepEqual, stackLabel, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { composeDown } from "../model/clashes.ts";
import { matches } from "../model/constraints.ts";
import { fillForSlot } from "../model/placeholders.ts";
import { hasEnded, type ServiceRecord, serviceTable } from "../model/records.ts";
import {
  claimants,
  dataTable,
  isImageVolume,
  localVolumes,
  mayPersistWrites,
  type Sharing,
  sharingKey,
  sharingTable,
  statefulSlots,
  volumeBindingTable,
  volumeKind,
} from "../model/storage.ts";
import { copiesOf, imageIn, type WrittenStorage, writtenStorage } from "../model/survey.ts";
import { isWanted } from "../scheduler/slot.ts";
import { isOn, isRequired, locateVolumes } from "../scheduler/volume-placement.ts";
import type { Report } from "./stack-problems.ts";
import type { StorageChange } from "./storage-change.ts";

/** A container or service that writes to the same storage as the service being checked. */
interface OtherWriter {
  /** Such as `task app_db.1.0123456789ab`. */
  readonly description: string;
  readonly program: Program;
  /**
   * Services without a stack count as one stack. A `leftover` is a service of the same stack that is no longer in
   * the Compose file.
   */
  readonly relation: "same-stack" | "leftover" | "one-off" | "outside";
  /** How to stop it, if there is a command for that. */
  readonly advice?: string | undefined;
}

const optIn =
  "--allow-multiple-writers (in Compose, x-weft-allow-multiple-writers: true) if the application supports it";

/**
 * Reports VOLUME_IN_USE if a service would be a second copy, or would adopt storage that something else is
 * writing to. Otherwise records the sharing that its definition states.
 */
export function checkWriters(transaction: Transaction, change: StorageChange, report: Report): void {
  const { service, previous, file } = change;
  if (service.spec.AllowMultipleWriters) return;
  const { Command } = service.spec.Container;
  const image = imageIn(change, Command.Image, previous?.spec.Container.Command.Image);
  const program = programOf(Command, image);
  // A file or `service create` defines the service. A passing command such as `scale` does not.
  const isDefinition = file !== undefined || previous === undefined;

  for (const storage of writtenStorage(service)) {
    const copies = copiesOf(change, storage.source);
    if (copies.length > 0 && copies.every(({ Content }) => Content === "file")) continue;
    const isAdopted = !hasUsed(transaction, previous, storage);
    const others = service.spec.Replicas === 0 ? [] : otherWriters(transaction, change, storage);
    const conflicts = others.flatMap(
      (other) => conflictWith(change, { storage, program, isAdopted }, other) ?? [],
    );
    for (const conflict of conflicts) report(conflict);
    if (conflicts.length > 0) continue;

    const twin = others.find((other) => deepEqual(other.program, program));
    const key = sharingKey(service, storage.mount);
    const approved = sharingTable.get(transaction, key) ?? [];
    const stated = [...ownSharing(service.spec, storage.mount), ...(twin ? ["services" as const] : [])];
    const added = stated.filter((sharing) => !approved.includes(sharing));
    if (added[0] === undefined) continue;

    // Images declare a VOLUME where they keep their database. Without the image, only history is certain.
    const isDatabase = image && isImageVolume(image, storage.mount);
    const wasWritten =
      bindingsOf(transaction, storage).length > 0 ||
      dataTable.list(transaction).some(({ source }) => source === storage.name);
    const withData = copies.filter(({ Content }) => Content === "data");
    const isImported = storage.mount.Type === "volume" && withData.length === 1 && !withData[0]?.IsFromSwarm;
    const isProtected = wasWritten ? (isDatabase ?? Command.Image !== undefined) : isImported && isDatabase;
    const refusal = `${dangerOf(added[0], storage, twin)}. Mount it read-only, or use ${optIn}`;
    if (isProtected || !isDefinition) report(new WeftError("VOLUME_IN_USE", refusal));
    else sharingTable.put(transaction, key, [...approved, ...added]);
  }
}

/** Returns VOLUME_IN_USE unless a service may run next to `other`, or its definition can allow that. */
function conflictWith(
  { service }: StorageChange,
  own: { readonly storage: WrittenStorage; readonly program: Program; readonly isAdopted: boolean },
  { description, program, relation, advice }: OtherWriter,
): WeftError | undefined {
  const { Type, Volume, Project } = own.storage.mount;
  const isStranger = relation === "outside" || (relation === "leftover" && own.isAdopted);
  const isExternal = Type === "bind" ? Project === undefined : Volume?.Labels[stackLabel] === undefined;
  const isCopy = deepEqual(program, own.program);
  const isRefused = isCopy
    ? isStranger || relation === "one-off" || service.oneOff !== undefined
    : isStranger && own.isAdopted && (!isExternal || program.repository === own.program.repository);
  if (!isRefused) return undefined;

  const conflict = isCopy
    ? `${description} is writing to ${own.storage.name} with the same image and command, and a second copy could corrupt the data`
    : `${description} is writing to ${own.storage.name}, and a second writer could corrupt the data`;
  let remedy = advice ?? "Stop it first";
  if (relation === "leftover")
    remedy = "It is no longer in the Compose file, so deploy with --prune to replace it";
  else if (isCopy && service.oneOff !== undefined) remedy = "Run a different command";
  return new WeftError("VOLUME_IN_USE", `${conflict}. ${remedy}, or use ${optIn}`);
}

/** Lists the reasons why several of a service's own tasks could write to a mount concurrently. */
function ownSharing(spec: ServiceSpec, { Source }: Mount): readonly Sharing[] {
  const hasReplicas = (isGlobal(spec) || spec.Replicas > 1) && !Source.includes(".Task.Slot");
  const overlaps = !isJob(spec) && [spec.Update.Order, spec.Rollback?.Order].includes("start-first");
  return [...(hasReplicas ? ["replicas" as const] : []), ...(overlaps ? ["start-first" as const] : [])];
}

function dangerOf(
  sharing: Sharing,
  { name }: Pick<WrittenStorage, "name">,
  twin?: Pick<OtherWriter, "description">,
): string {
  switch (sharing) {
    case "replicas":
      return `several replicas would write to ${name}. Any on the same node could corrupt its data, and each other node would have a separate copy`;
    case "start-first":
      return `with start-first, two tasks would write to ${name} at the same time, which corrupts most databases`;
    case "services":
      return `${twin?.description ?? "another service"} writes to ${name} with the same image and command, and a second copy could corrupt the data`;
  }
}

/** Returns warnings about the sharing that a service's definition states. */
export function sharingNotices(reader: StoreReader, service: ServiceRecord): readonly string[] {
  const { Name, Container } = service.spec;
  return Container.Command.Mounts.filter(mayPersistWrites).flatMap((mount) => {
    const [name, key] = [fillForSlot(mount.Source, service, 1), sharingKey(service, mount)];
    const twin = serviceTable.list(reader).find((other) => isTwin(service, other, key));
    const stated = [...ownSharing(service.spec, mount), ...(twin ? ["services"] : [])];
    // volumeNotices() covers the replicas of a local volume, even if they have the opt-in.
    const isPerNode = localVolumes(service, 1).some((one) => one.name === name && one.isPerNode);
    // A global service has one task per node, so they only share files on a network volume.
    const isCovered = isPerNode || (isGlobal(service.spec) && volumeKind(mount.Volume) !== "network");
    return (sharingTable.get(reader, key) ?? [])
      .filter((sharing) => stated.includes(sharing) && !(sharing === "replicas" && isCovered))
      .map(
        (sharing) =>
          `service ${Name}: ${dangerOf(sharing, { name }, { description: `service ${twin?.spec.Name}` })}`,
      );
  });
}

/** Whether another service runs the same program on the storage with this sharing key. */
function isTwin(service: ServiceRecord, other: ServiceRecord, key: string): boolean {
  const { Command } = other.spec.Container;
  return (
    other.id !== service.id &&
    Command.Mounts.some((mount) => mayPersistWrites(mount) && sharingKey(other, mount) === key) &&
    deepEqual(programOf(Command), programOf(service.spec.Container.Command))
  );
}

/** Whether a service has already been writing to the storage, rather than adopting it now. */
function hasUsed(reader: StoreReader, service: ServiceRecord | undefined, storage: WrittenStorage): boolean {
  if (service === undefined || !writes(service, storage)) return false;
  const { Name, Replicas } = service.spec;
  return Replicas > 0 || bindingsOf(reader, storage).some((binding) => binding.service === Name);
}

function writes(service: Pick<ServiceRecord, "id" | "spec">, { name, source }: WrittenStorage): boolean {
  return writtenStorage(service).some((other) => other.name === name || other.source === source);
}

function bindingsOf(reader: StoreReader, { name }: WrittenStorage) {
  return volumeBindingTable.find(reader, "volume", name);
}

/** Lists the containers and other services that write to the storage on a node that the service may use. */
function otherWriters(
  reader: StoreReader,
  change: StorageChange,
  storage: WrittenStorage,
): readonly OtherWriter[] {
  const { service, file = [] } = change;
  const nodes = nodesSharing(reader, service, storage);
  const containers = copiesOf(change, storage.source)
    .filter(({ node }) => nodes.some(({ id }) => id === node))
    .flatMap(({ hostname, Writers }) =>
      Writers.map(({ name, program, project }) => ({
        description: `container ${name} on ${hostname}`,
        program,
        advice: project && composeDown(project, hostname),
      })),
    )
    .map((container): OtherWriter => ({ ...container, relation: "outside" }));

  // An ordered deploy has not written all of the file's services yet, so the file takes precedence.
  const records = new Map(serviceTable.list(reader).map((record) => [record.spec.Name, record]));
  const specs = new Map(
    [...Array.from(records.values(), ({ spec }) => spec), ...file].map((spec) => [spec.Name, spec]),
  );
  const services = [...specs.values()]
    .filter(({ Name, Replicas }) => Name !== service.spec.Name && Replicas > 0)
    .filter((spec) => writes({ id: records.get(spec.Name)?.id ?? service.id, spec }, storage))
    .filter(({ Constraints }) => nodes.some((node) => matches(node, Constraints)))
    .flatMap((spec) => asWriter(change, spec, records.get(spec.Name)) ?? []);
  return [...containers, ...services];
}

/** Describes another service. Returns undefined if it allows other writers, or has finished as a job does. */
function asWriter(
  change: StorageChange,
  spec: ServiceSpec,
  record: ServiceRecord | undefined,
): OtherWriter | undefined {
  const tasks = record === undefined ? [] : change.index.tasksOf(record.id);
  const active = tasks.findLast((task) => isWanted(task) && !hasEnded(task));
  const hasExited = active === undefined && tasks.some((task) => task.spec.version === record?.taskVersion);
  const isInFile = change.file?.includes(spec) === true;
  // The node goes by the running task, which may predate the opt-in.
  if (spec.AllowMultipleWriters && (active === undefined || active.spec.sharing === "anyone"))
    return undefined;
  if (hasExited && !isInFile && (isJob(spec) || spec.Restart.Condition !== "any")) return undefined;
  if (active === undefined && !isInFile && spec.Schedule !== undefined) return undefined; // the node checks each run

  const relation = (): OtherWriter["relation"] => {
    if (isInFile) return "same-stack";
    if (spec.Labels[stackLabel] !== change.service.spec.Labels[stackLabel]) return "outside";
    if (record?.oneOff !== undefined) return "one-off";
    return change.file === undefined ? "same-stack" : "leftover";
  };
  const { Command } = spec.Container;
  return {
    description: active === undefined ? `service ${spec.Name}` : `task ${active.name}`,
    program: programOf(Command, imageIn(change, Command.Image, record?.spec.Container.Command.Image)),
    relation: relation(),
  };
}

/** Returns the nodes on which another writer would share files with one of the service's tasks. */
function nodesSharing(
  reader: StoreReader,
  service: ServiceRecord,
  { name, mount }: WrittenStorage,
): readonly NodeRecord[] {
  const all = nodeTable.list(reader);
  if (volumeKind(mount.Volume) === "network" || claimants(reader, name, "network").length > 0) return all;
  const locations =
    statefulSlots(service).length === 1 ? locateVolumes(reader, service, 1).filter(isRequired) : [];
  return all.filter(
    (node) => matches(node, service.spec.Constraints) && locations.every((one) => isOn(one, node.id)),
  );
}
