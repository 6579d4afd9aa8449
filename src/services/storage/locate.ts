// Finds the nodes that have the data of one volume or directory, and refuses a request if that isn't clear.

import { isGlobal } from "../../api/index.ts";
import { type NodeRecord, uniqueNameOf } from "../../cluster/index.ts";
import { memoize } from "../../core/index.ts";
import { matches } from "../model/constraints.ts";
import { whyDisputed } from "./explain.ts";
import type { Need } from "./groups.ts";
import {
  declaredSlotVolumes,
  describeSource,
  isPath,
  overlaps,
  type Service,
  slotsOf,
  storageUses,
} from "./mounts.ts";
import { decidingCopies, nameOf } from "./pins.ts";
import { type Holder, isCurrent, isPerNode, type StorageRecord } from "./record.ts";
import type { Check } from "./request.ts";
import { copiesInDocker, copiesOf, type FoundCopy, hasResponded, isReleased, isSilent } from "./survey.ts";

/** A volume or directory that a group of replicas needs. */
export interface Wanted extends Pick<Need, "service" | "source"> {
  /** Whether any of the replicas writes to it. */
  readonly isWritten: boolean;
  /** Whether it is a network volume that the service can't create. */
  readonly isShared: boolean;
  /** Whether it is in a project directory, which decides where it is. */
  readonly isInProject: boolean;
}

/**
 * - `recorded`: tasks have used the copies on `holders`.
 * - `found`: `holders` have data that no task has used.
 * - `new`: there is no data yet.
 */
export interface Location extends Wanted {
  readonly evidence: "recorded" | "found" | "new";
  readonly holders: readonly Holder[];
}

/** Locates the data on the `eligible` nodes. Returns undefined if it has refused the request. */
export function locate(check: Check, wanted: Wanted, eligible: readonly NodeRecord[]): Location | undefined {
  const { storage, facts } = check;
  const { service, source, isWritten, isShared, isInProject } = wanted;
  const refuse = (message: string) => void check.refuse(service, "VOLUME_CONFLICT", message);
  const isEligible = (id: string) => eligible.some((node) => node.id === id);
  const disputed = whyDisputed(check, source);
  if (disputed !== undefined && !(isPath(source) && facts.abandonsData)) return refuse(disputed);

  // A project decides where its files are, and so does the writer of a path that the group only reads.
  const isFollower = isInProject || (isPath(source) && !isWritten);
  const current = decidingCopies(check, source, isWritten).filter(isCurrent);
  const hasRecord = current.some((record) => record.source === source);
  const found = copiesOf(facts, source, service)
    .filter((copy) => !copy.IsEmpty && !isFollower && !isReleased(storage, copy))
    .filter((copy) => isShared || !current.some((record) => record.node.id === copy.node));
  const usable = found.filter(({ node }) => isEligible(node));
  const others = isShared || (hasRecord && mountsOf(facts.before).has(source)) ? [] : usable;
  const records = isShared ? [] : withoutEmptyCopies(check, wanted, current, eligible, others);
  const recorded = records.filter((record) => isEligible(record.node.id) || !isExcluded(check, record));
  for (const record of records.filter((one) => !recorded.includes(one))) {
    const held = whyHeld(check, record);
    if (held !== undefined) return refuse(held);
    const isSettled = isPath(record.source) || recorded.length > 0;
    if (!isSettled) return refuse(whyExcluded(check, service, record, usable[0]));
    leaveBehind(check, wanted, record.source, record.node, createdAt(check, record));
  }

  const isKnown = isFollower || recorded.some((record) => record.source === source);
  const unchecked = isKnown ? undefined : whyUnchecked(check, wanted, eligible, usable);
  if (unchecked !== undefined) return refuse(unchecked);
  if (recorded[0] !== undefined) {
    if (others[0] !== undefined) return refuse(whyAmbiguous(check, recorded[0], others[0]));
    return { ...wanted, evidence: "recorded", holders: recorded.map(({ node }) => node) };
  }
  const holders = [
    ...usable.map(({ node, hostname }) => ({ id: node, hostname })),
    ...storage
      .copiesOf(source)
      .filter((record) => isPerNode(record) || isUnconfirmedPlan(check, record))
      .filter((record) => isEligible(record.node.id) && !usable.some(({ node }) => node === record.node.id))
      .map(({ node }) => node),
  ];
  if (holders.length > 0) return { ...wanted, evidence: "found", holders };
  // Among copies that no task has used, constraints are the user's choice. Choosing none of them needs consent.
  for (const { node, hostname, Created } of isShared ? [] : found)
    leaveBehind(check, wanted, source, { id: node, hostname }, Created);
  return { ...wanted, evidence: "new", holders: [] };
}

/** Whether an earlier request may have found data on a node that is now silent. Draining the node skips it. */
function isUnconfirmedPlan(check: Check, { state, node }: StorageRecord): boolean {
  return (
    state === "planned" &&
    !hasResponded(check.facts, node.id) &&
    check.node(node.id)?.availability !== "drain"
  );
}

/** Whether a node's copy is out of reach for good. A removed node's volume waits for `volume release`. */
function isExcluded(check: Check, { node, source }: StorageRecord): boolean {
  return check.node(node.id) !== undefined || (isPath(source) && check.facts.abandonsData === true);
}

/** Forgets the empty copies that are in the way, and returns the others. Global services keep theirs to themselves. */
function withoutEmptyCopies(
  check: Check,
  { service }: Wanted,
  current: readonly StorageRecord[],
  eligible: readonly NodeRecord[],
  others: readonly FoundCopy[],
): readonly StorageRecord[] {
  const isEmpty = ({ source, node, directory }: StorageRecord) => {
    const copy = copiesOf(check.facts, source, service).find((one) => one.node === node.id);
    // A missing volume has lost its data, which is for the operator to settle.
    return directory === undefined && hasResponded(check.facts, node.id) && (copy?.IsEmpty ?? isPath(source));
  };
  const isEligible = ({ node }: StorageRecord) => eligible.some(({ id }) => id === node.id);
  // Nothing reserves a volume that was moved before any task used it, so it may have been pruned.
  const isPruned = ({ source, node, directory, users }: StorageRecord) =>
    users.length === 0 &&
    directory === undefined &&
    hasResponded(check.facts, node.id) &&
    !copiesOf(check.facts, source).some((copy) => copy.node === node.id);
  for (const record of current.filter(isPruned)) check.storage.delete(record);
  const records = current.filter((record) => !isPerNode(record) && !isPruned(record));
  const hasData = others.length > 0 || records.some((record) => !isEmpty(record));
  const home = records.find((record) => isEligible(record) && !(hasData && isEmpty(record)));
  const dropped = records.filter((record) => isEmpty(record) && record.node.id !== home?.node.id);
  for (const record of dropped) check.storage.delete(record);
  return records.filter((record) => !dropped.includes(record));
}

function leaveBehind(
  check: Check,
  { service }: Wanted,
  source: string,
  node: Holder,
  created?: number,
): void {
  check.leftBehind.add(
    `${service.spec.Name} would leave behind ${describeSource(source)} on ${nameOf(check, node)}`,
  );
  check.storage.release(source, node, check.facts.now, created);
}

function createdAt({ facts }: Check, { source, node }: StorageRecord): number | undefined {
  return copiesOf(facts, source).find((copy) => copy.node === node.id)?.Created;
}

/** Maps the volumes and paths that replicas mount to whether any of them writes there. */
export const mountsOf = memoize((services: readonly Service[]): ReadonlyMap<string, boolean> => {
  const mounts = new Map<string, boolean>();
  for (const service of services.filter(({ spec }) => !isGlobal(spec)))
    for (const slot of new Set([1, ...slotsOf(service)])) {
      for (const { source, mount } of storageUses(service, slot))
        mounts.set(source, mounts.get(source) || !mount.ReadOnly);
      for (const source of declaredSlotVolumes(service, slot)) mounts.set(source, true);
    }
  return mounts;
});

const withReplicas = memoize((services: readonly Service[]) =>
  services.filter(({ spec }) => spec.Replicas > 0),
);

/** Whether a global service writes to a volume or directory, so that each node is expected to have its own. */
export function isWrittenPerNode({ facts }: Check, source: string): boolean {
  return facts.after.some(
    (service) =>
      isGlobal(service.spec) &&
      storageUses(service, 0).some((use) => use.source === source && !use.mount.ReadOnly),
  );
}

/** One service's constraints must not take another from its data, whatever the flags. */
function whyHeld(check: Check, record: StorageRecord): string | undefined {
  const node = check.node(record.node.id);
  const user = record.users.find(({ service: name, isFormer }) => {
    const service = isFormer || record.directory !== undefined ? undefined : check.serviceNamed(name);
    return node !== undefined && service !== undefined && matches(node, service.spec.Constraints);
  });
  if (node === undefined || user === undefined) return undefined;
  const excluding = check.facts.after.filter(
    (service) =>
      !matches(node, service.spec.Constraints) &&
      slotsOf(service).some((slot) =>
        storageUses(service, slot).some((use) => overlaps(use.source, record.source)),
      ),
  );
  const names = excluding.map(({ spec }) => spec.Name).join(" and ") || "a service that shares its storage";
  return `${user.service} has its data in ${describeSource(record.source)} on ${uniqueNameOf(node)}, which the constraints of ${names} exclude. Allow that node, or mount something else. To move the data, change the constraints of ${user.service} too`;
}

function whyExcluded(
  check: Check,
  { spec }: Service,
  record: StorageRecord,
  copy: FoundCopy | undefined,
): string {
  const { source, node, directory } = record;
  const [name, holder] = [nameOf(check, node), check.node(node.id)];
  const whose = holder && matches(holder, spec.Constraints) ? "a service that shares its storage" : spec.Name;
  const where = `${name}, which the constraints of ${whose} exclude`;
  if (directory !== undefined)
    return `its relative bind mounts are on ${where}. To move the service, scale it to 0, copy the files and run weft volume release ${source}`;
  if (copy !== undefined)
    return `volume ${source} is on ${where}, and ${copy.hostname} has a copy that may differ. To use that copy, run weft volume release --to ${copy.hostname} ${source}. To replace it, delete it with weft volume rm --node ${copy.hostname} ${source}, allow both nodes and run weft volume move ${source} ${copy.hostname}`;
  return `volume ${source} is on ${where}. To move the service, allow both nodes and run weft volume move ${source} NODE. To leave the data behind, scale it to 0 and run weft volume release --node ${name} ${source}`;
}

function whyAmbiguous(
  check: Check,
  { source, node }: StorageRecord,
  { Source, hostname }: FoundCopy,
): string {
  const name = nameOf(check, node);
  const toSwitch = isPath(source)
    ? `add node.hostname==${hostname} and use --abandon-data`
    : `run weft volume release --to ${hostname} ${source}`;
  return `${describeSource(source)} was last used on ${name}, but ${hostname} has data in ${Source} that may differ. To keep using ${name}, add the constraint node.hostname==${name}. To use the other copy, ${toSwitch}`;
}

/** Explains why an eligible node may have data that the survey has not found. */
function whyUnchecked(
  { facts }: Check,
  { service, source, isWritten }: Wanted,
  eligible: readonly NodeRecord[],
  usable: readonly FoundCopy[],
): string | undefined {
  // The request that started such a service has asked already.
  const wasWritten = mountsOf(withReplicas(facts.before)).get(source);
  if (wasWritten || (wasWritten === false && !isWritten)) return undefined;
  const silent = eligible.find((node) => node.availability !== "drain" && isSilent(facts, node.id));
  if (silent !== undefined) return whySilent(uniqueNameOf(silent), source);
  const hasOwn = (node: string) => copiesOf(facts, source, service).some((copy) => copy.node === node);
  const copy = copiesInDocker(facts, source).find(
    ({ node }) => eligible.some(({ id }) => id === node) && !hasOwn(node),
  );
  if (copy === undefined || service.spec.Container.Command.Image === undefined) return undefined;
  const alternative =
    usable.length > 0
      ? "To ignore it, exclude that node with a constraint"
      : `To start empty, run weft volume create ${source} there`;
  return `volume ${source} has data in Docker on ${copy.hostname}, but Docker is not connected to weft there. To use the data, run weft engine add docker on ${copy.hostname}. ${alternative}`;
}

export function whySilent(node: string, source: string): string {
  return `cannot check whether node ${node} already has data in ${describeSource(source)}. Retry when the node and its engine respond, or skip it with weft node drain ${node}`;
}
