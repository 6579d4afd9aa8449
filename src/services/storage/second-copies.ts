// Rule 2: a second copy of a program needs consent. The nodes refuse one too (containers/writers.ts), but only the
// managers can tell what a file asks for, and refuse before anything has changed.

import { isGlobal, isJob } from "../../api/index.ts";
import type { NodeRecord } from "../../cluster/index.ts";
import { programOf, programsOf } from "../../containers/index.ts";
import { memoize, stackLabel } from "../../core/index.ts";
import { composeDown } from "../model/clashes.ts";
import type { ImageConfig } from "../model/protocol.ts";
import { hasEnded, type TaskRecord } from "../model/records.ts";
import {
  anonymousTargets,
  distinctSlots,
  isImageVolume,
  isPerReplica,
  isStorage,
  overlaps,
  type Service,
  type StorageUse,
  storageUses,
} from "./mounts.ts";
import { possibleNodes } from "./pins.ts";
import type { Check, RequestedService } from "./request.ts";
import { backingOf, copiesOf } from "./survey.ts";

const consent =
  "--allow-multiple-writers (in Compose, x-weft-allow-multiple-writers: true) if the application supports it";

/** Storage that a replica writes to. */
interface Write extends StorageUse {
  readonly service: RequestedService;
  readonly isShared: boolean;
  /** The nodes on which another writer would have the same files. */
  readonly nodes: readonly NodeRecord[];
}

/** Refuses each requested service that would write next to a copy of itself, unless its file asks for that. */
export function refuseSecondCopies(check: Check): void {
  const mayConflict = ({ spec }: Service) => !spec.AllowMultipleWriters && spec.Replicas > 0;
  for (const service of check.requested.filter(mayConflict)) {
    const writes = writesOf(check, service);
    refuseOverlappingUpdates(check, service, writes);
    for (const write of writes) {
      refuseReplicas(check, write);
      refuseContainers(check, write);
      // One reason is enough, however many services share the storage.
      const known = check.problems.length;
      for (const other of otherWrites(check, write))
        if (check.problems.length === known) refuseService(check, write, other);
    }
  }
}

/** Lists what a service writes to. With `source`, only what overlaps it. */
function writesOf(check: Check, service: RequestedService, source?: string): readonly Write[] {
  return writableUses(service)
    .filter((use) => overlaps(use.source, source ?? use.source))
    .flatMap(({ slot, ...use }) => {
      const backing = backingOf(check.storage, check.facts, service, use);
      if (!isStorage(use.mount, service.spec.Failover, backing)) return [];
      const isShared = backing === "network";
      const nodes = isShared ? check.nodes : possibleNodes(check, check.nodes, service, slot);
      return { ...use, service, isShared, nodes };
    });
}

const writableUses = memoize((service: Service) =>
  distinctSlots(service).flatMap((slot) =>
    storageUses(service, slot).flatMap((use) => (use.mount.ReadOnly ? [] : { ...use, slot })),
  ),
);

function refuseOverlappingUpdates(check: Check, service: Service, writes: readonly Write[]): void {
  const { Update, Rollback, Container } = service.spec;
  if (isJob(service.spec) || ![Update.Order, Rollback?.Order].includes("start-first")) return;
  const refuse = (what: string, remedy: string) =>
    check.refuse(
      service,
      "VOLUME_IN_USE",
      `with start-first, two tasks would write to ${what} at the same time, which corrupts most databases. Use stop-first, ${remedy}, or use ${consent}`,
    );
  // If the image can't be read, the scheduler stops first once it knows better.
  const declared = writes.length === 0 ? check.imageOf(service)?.Volumes : [];
  const [target] = anonymousTargets(Container.Command.Mounts, declared);
  if (writes[0] !== undefined) refuse(writes[0].source, "mount it read-only");
  else if (target !== undefined) refuse(`the anonymous volume at ${target}`, "mount a tmpfs there");
}

function refuseReplicas(check: Check, write: Write): void {
  const { service, mount, source, isShared } = write;
  const { Replicas } = service.spec;
  if (isPerReplica(mount) || (isGlobal(service.spec) ? !isShared : Replicas < 2)) return;
  const previous = check.previous(service);
  const isAdded =
    previous === undefined || !wasMounted(previous, write) || Replicas > allowedReplicas(check, service);
  const refuse = (reason: string, remedy: string) =>
    check.refuse(
      service,
      "VOLUME_IN_USE",
      `several replicas would write to ${source}, ${reason}. ${remedy}, put {{.Task.Slot}} in its name, mount it read-only, or use ${consent}`,
    );
  if (isAdded && !check.facts.isDefinition)
    refuse("and a second copy could corrupt the data", "Set the replicas in the Compose file");
  else if (isDatabase(check.requireImage(service), write))
    refuse("where the image keeps its data, and a second copy could corrupt it", "Run one replica");
}

/** Containers that are not tasks belong to no file. */
function refuseContainers(check: Check, write: Write): void {
  const { service, source, nodes } = write;
  const copies = copiesOf(check.facts, source).filter(({ node }) => nodes.some(({ id }) => id === node));
  for (const { hostname, Writers } of copies)
    for (const { name, program, project } of Writers) {
      const isCopy = programsOf(service.spec.Container.Command, check.requireImage(service)).includes(
        program,
      );
      const remedy = project === undefined ? "Stop it first" : composeDown(project, hostname);
      if (isCopy || isTakenFromStranger(check, write))
        refuseWriter(check, write, `container ${name} on ${hostname}`, isCopy, remedy);
    }
}

function refuseService(check: Check, write: Write, other: Write): void {
  const { service } = write;
  const { file, isDefinition, tasksOf } = check.facts;
  const [image, otherImage] = [write, other].map((one) => check.requireImage(service, one.service));
  const [command, otherCommand] = [service.spec.Container.Command, other.service.spec.Container.Command];
  const isComparable =
    (image !== undefined && otherImage !== undefined) || command.Image === otherCommand.Image;
  const isCopy = isComparable && programsOf(command, image).includes(programOf(otherCommand, otherImage));

  const stackOf = ({ spec }: Service) =>
    file?.services.includes(spec.Name) ? file.stack : spec.Labels[stackLabel];
  const isOneOff = service.oneOff !== undefined || other.service.oneOff !== undefined;
  const isSameStack = stackOf(service) !== undefined && stackOf(service) === stackOf(other.service);
  const isLeftover = isSameStack && !isOneOff && file?.services.includes(other.service.spec.Name) === false;
  const isAskedFor = isSameStack && !isOneOff && !isLeftover && (isDefinition || !isNewWriter(check, write));
  const isRefused = isCopy
    ? !isAskedFor || isDatabase(image, write) || isDatabase(otherImage, other)
    : (!isSameStack || isLeftover) && service.oneOff === undefined && isTakenFromStranger(check, write);
  if (!isRefused) return;

  let remedy = isAskedFor ? "Give each its own storage" : "Stop it first";
  if (isLeftover) remedy = "It is no longer in the Compose file, so deploy with --prune to replace it";
  else if (service.oneOff !== undefined) remedy = "Run a different command";
  const task = tasksOf(other.service.id).findLast(isActive);
  const who = task === undefined ? `service ${other.service.spec.Name}` : `task ${task.name}`;
  refuseWriter(check, write, who, isCopy, remedy);
}

function refuseWriter(check: Check, write: Write, who: string, isCopy: boolean, remedy: string): void {
  const danger = isCopy ? " with the same command, and a second copy" : ", and a second writer";
  const message = `${who} is writing to ${write.source}${danger} could corrupt the data. ${remedy}, or use ${consent}`;
  check.refuse(write.service, "VOLUME_IN_USE", message);
}

/** Lists the other services' writes to the same files. */
function otherWrites(check: Check, { service, source, nodes }: Write): readonly Write[] {
  return check.facts.after
    .filter((other) => other !== service && other.spec.Replicas > 0)
    .flatMap((other) => writesOf(check, other, source))
    .filter(
      (other) => other.nodes.some((node) => nodes.includes(node)) && mayBeWriting(check, other.service),
    );
}

/** False if a service allows other writers, or has finished as a job does. */
function mayBeWriting({ facts }: Check, { id, spec }: Service): boolean {
  const tasks = facts.tasksOf(id);
  const active = tasks.findLast(isActive);
  // The node goes by the running task, which may predate the consent.
  if (spec.AllowMultipleWriters) return active !== undefined && active.spec.sharing !== "anyone";
  if (active !== undefined || facts.file?.services.includes(spec.Name)) return true;
  if (spec.Schedule !== undefined) return false; // the node checks each run
  return tasks.length === 0 || (!isJob(spec) && spec.Restart.Condition === "any");
}

function isActive(task: TaskRecord): boolean {
  return task.spec.desiredState === "running" && !hasEnded(task);
}

/** Images declare a `VOLUME` where they keep their database. */
function isDatabase(image: ImageConfig | undefined, { mount }: Write): boolean {
  return image !== undefined && isImageVolume(image, mount);
}

/** Returns how many replicas a service had, or its file asks for if that is more. */
function allowedReplicas(check: Check, service: Service): number {
  const previous = check.previous(service);
  return Math.max(previous?.spec.Replicas ?? 0, previous?.statedReplicas ?? 0);
}

/** Whether the service wasn't meant to run this command on the storage before the request. */
function isNewWriter(check: Check, write: Write): boolean {
  const previous = check.previous(write.service);
  if (previous === undefined || allowedReplicas(check, previous) === 0 || !wasMounted(previous, write))
    return true;
  return programOf(previous.spec.Container.Command) !== programOf(write.service.spec.Container.Command);
}

function wasMounted(previous: Service, { source }: Write): boolean {
  return writableUses(previous).some((use) => use.source === source);
}

/**
 * Whether a stack is about to take over its own volume or project directory. Whatever still writes there is its
 * predecessor, even under another command.
 */
function isTakenFromStranger(check: Check, write: Write): boolean {
  const { service, mount, source } = write;
  const isOwned = mount.Project !== undefined || mount.Volume?.Labels[stackLabel] !== undefined;
  const previous = check.previous(service);
  const hasWritten = check.storage.usedBy(service.spec.Name).some(({ record }) => record.source === source);
  const isInUse =
    previous !== undefined && wasMounted(previous, write) && (previous.spec.Replicas > 0 || hasWritten);
  return isOwned && !isInUse;
}
