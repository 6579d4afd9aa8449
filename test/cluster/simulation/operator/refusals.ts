// Decides whether any rule lets weft refuse a command. Refusing everything would keep data safe too, and must not
// pass. Where the rules leave room, these functions allow the refusal.

import { isGlobal, type ServiceSpec } from "../../../../src/api/index.ts";
import { stackLabel } from "../../../../src/core/index.ts";
import { isMounted } from "./kept-data.ts";
import type { Machine } from "./machine.ts";
import type { Oracle } from "./oracle.ts";
import { consentNeeded, sharingOf, type Writer, writerOf } from "./second-copies.ts";
import {
  applied,
  type Change,
  groupOf,
  mayRunOn,
  mounts,
  namedMounts,
  stackOf,
  writableMounts,
} from "./specs.ts";
import { isAnonymous, isPath, overlap } from "./storage.ts";

export function mayRefuseChange(oracle: Oracle, change: Change): boolean {
  const before = oracle.services;
  const after = applied(change, before);
  const changesMode = (spec: ServiceSpec) =>
    before.some(({ Name, Mode }) => Name === spec.Name && Mode !== spec.Mode);
  return (
    consentNeeded(change, before, new Map()).length > 0 ||
    (!change.isForced && unmountsData(oracle, change)) ||
    change.specs.some(
      (spec) =>
        changesMode(spec) ||
        hasOutsideCopy(oracle, spec) ||
        takesOverVolume(oracle, spec, change) ||
        (!isGlobal(spec) && lacksNode(oracle, groupOf(spec, after), change.isForced)),
    )
  );
}

function hasOutsideCopy({ running }: Oracle, spec: ServiceSpec): boolean {
  const outsiders = running.filter(({ kind }) => kind !== "task");
  return !spec.AllowMultipleWriters && outsiders.some((one) => sharingOf(writerOf(spec), one).length > 0);
}

/** Whatever else writes to a stack's own volume when a service first needs it may be that service's predecessor. */
function takesOverVolume({ services, running }: Oracle, spec: ServiceSpec, change: Change): boolean {
  const old = services.find(({ Name }) => Name === spec.Name);
  const isOutside = (service: string) =>
    change.kind === "file"
      ? ![...change.pruned, ...change.specs.map(({ Name }) => Name)].includes(service)
      : !service.startsWith(`${stackOf(spec)}_`);
  const written = [
    ...running.filter(({ service }) => isOutside(service)).flatMap(({ mounts }) => mounts),
    ...services.filter(({ Name }) => isOutside(Name)).flatMap(namedMounts),
  ].filter(({ isWritable }) => isWritable);
  const wasWriting = (source: string) =>
    old !== undefined && old.Replicas > 0 && writableMounts(old).some((mount) => mount.source === source);
  return spec.Container.Command.Mounts.some(
    ({ Source, ReadOnly, Volume }) =>
      Volume?.Labels[stackLabel] !== undefined &&
      !ReadOnly &&
      !wasWriting(Source) &&
      written.some(({ source }) => source === Source),
  );
}

/** Whether any data that the stack has written, or that it has mounted now, would not be mounted. */
function unmountsData(oracle: Oracle, change: Change): boolean {
  const stacks = change.specs.map(stackOf);
  const after = applied(change, oracle.services);
  const written = [...oracle.kept.all, ...(oracle.wasRestored ? oracle.givenUp : [])];
  const mounted = oracle.history.flatMap((spec) =>
    namedMounts(spec)
      .filter(({ source }) => oracle.machines.some((machine) => machine.hasData(source)))
      .filter(() => oracle.services.includes(spec) || !oracle.services.some(({ Name }) => Name === spec.Name))
      .map((mount) => ({ stack: stackOf(spec), service: spec.Name, mount })),
  );
  return [...written, ...mounted].some((one) => {
    // Another service's mount may not be enough: it doesn't excuse an existing service, or replace a writer by reading.
    const same = after.filter(({ Name }) => Name === one.service);
    const writers = after.filter((spec) =>
      writableMounts(spec).some(({ source }) => source === one.mount.source),
    );
    return stacks.includes(one.stack) && !isMounted(one, same.length > 0 ? same : writers);
  });
}

/** Whether rule 1 leaves no node for services that share storage, or doesn't say which copy they should use. */
function lacksNode(oracle: Oracle, group: readonly ServiceSpec[], isForced: boolean): boolean {
  const { machines, copies } = oracle;
  const eligible = machines.filter(({ name }) => group.every((spec) => mayRunOn(spec, name)));
  const sources = new Set(group.flatMap(namedMounts).map(({ source }) => source));
  const anonymous = group.flatMap((spec) => oracle.anonymousOf(spec));
  if (sources.size === 0) return anonymous.some((source) => !isOnOneOf(oracle, source, eligible));

  // The flag doesn't take a service from its data because of another one's constraints.
  const isHeld = (holder: Machine, source: string) =>
    oracle.services.some(
      (old) =>
        writableMounts(old).some((mount) => overlap(mount.source, source)) &&
        group.some((spec) => spec.Name === old.Name && mayRunOn(spec, holder.name)),
    );
  const required = new Set<Machine>();
  for (const source of [...sources, ...anonymous]) {
    const all = machines.filter((machine) => machine.hasData(source));
    const holders = copies.overlapping(source).flatMap((one) => copies.holderOf(one) ?? []);
    if (oracle.wasRestored && all.length > 1) return true; // the backup may name another copy
    const found = all.filter((machine) => !copies.isOld(machine, source));
    const candidates = found.filter((machine) => eligible.includes(machine));
    // While nothing used the storage, the application may have run on another node without weft.
    const isRival = (machine: Machine) => !holders.includes(machine);
    const isIdle = !oracle.services.some((spec) => mounts(spec, source));
    if (isIdle && holders.length > 0 && candidates.some(isRival)) return true;
    if (copies.holderOf(source) === undefined && found.length > 0) {
      if (candidates.length === 0 && !isForced) return true;
      holders.push(...candidates);
    }
    for (const holder of holders)
      if (eligible.includes(holder)) required.add(holder);
      else if (!isForced || !isPath(source) || isHeld(holder, source)) return true;
  }
  return eligible.length === 0 || required.size > 1;
}

function isOnOneOf({ copies }: Oracle, source: string, machines: readonly Machine[]): boolean {
  const holder = copies.holderOf(source);
  return holder === undefined || machines.includes(holder);
}

/** Whether a one-off command of a service would be a second copy, or has no node. */
export function mayRefuseRun(oracle: Oracle, spec: ServiceSpec, run: Writer, optsIn: boolean): boolean {
  const isCopy = oracle.running.some((other) => sharingOf(run, other).length > 0);
  const group = isGlobal(spec) ? [spec] : groupOf(spec, oracle.services);
  // The node refuses a copy that was moved away, even if its successor has been deleted.
  const mayBeStale = namedMounts(spec).some(
    ({ source }) =>
      oracle.copies.hasOldCopy(source) &&
      (oracle.wasRestored || oracle.copies.holderOf(source) === undefined),
  );
  return (isCopy && !optsIn) || mayBeStale || lacksNode(oracle, group, false);
}

/** A move must work if the services that use the volume have only current volumes, and may run on `to`. */
export function mayRefuseMove(oracle: Oracle, volume: string, to: Machine): boolean {
  const { services, copies, running } = oracle;
  const from = copies.holderOf(volume);
  const user = services.find((spec) => mounts(spec, volume) || oracle.anonymousOf(spec).includes(volume));
  if (from === undefined || from === to || user === undefined) return true;
  const group = groupOf(user, services);
  const sources = [
    ...group.flatMap(namedMounts).map(({ source }) => source),
    ...group.flatMap((spec) => oracle.anonymousOf(spec)),
  ];
  const isBlocked = (source: string) =>
    isPath(source) ||
    to.hasData(source) ||
    (!isAnonymous(source) && copies.holderOf(source) !== from) ||
    services.some((spec) => isGlobal(spec) && mounts(spec, source)) ||
    running.some(({ kind, mounts }) => kind !== "task" && mounts.some((mount) => mount.source === source));
  return sources.some(isBlocked) || group.some((spec) => !mayRunOn(spec, to.name));
}

/** A release must work if nothing runs on the current copy, and it is clear which copy comes next. */
export function mayRefuseRelease(oracle: Oracle, volume: string, to: Machine | undefined): boolean {
  const from = oracle.copies.holderOf(volume);
  if (from === undefined || from === to || isInUse(from, volume)) return true;
  const others = oracle.machines.filter((machine) => machine !== from && machine.volumes.includes(volume));
  if (oracle.wasRestored && others.length > 0) return true; // the backup may name another copy
  return to === undefined ? others.length > 0 : !others.includes(to);
}

/** An old copy can always be removed, and with `--release` so can any other that nothing uses. */
export function mayRefuseRemoval(
  oracle: Oracle,
  volume: string,
  machine: Machine,
  isForced: boolean,
): boolean {
  const isWanted = oracle.services.some(
    (spec) => mounts(spec, volume) && (isGlobal(spec) || spec.Replicas > 0),
  );
  if (isInUse(machine, volume) || oracle.wasRestored) return true;
  return oracle.copies.isOld(machine, volume) ? false : isWanted || !isForced;
}

function isInUse({ running }: Machine, volume: string): boolean {
  return running.some(({ mounts }) => mounts.some(({ source }) => source === volume));
}
