// Rule 2: a second copy of a program needs consent.
//
// Two containers are copies if they run the same program and write to overlapping storage on one host. The
// replicas and services of one file need no opt-in, except at an image's VOLUME.

import { isGlobal, type ServiceSpec } from "../../../../src/api/index.ts";
import { type Invocation, isImageVolume, programOf } from "./images.ts";
import type { Workload } from "./machine.ts";
import { anonymousTargets, applied, type Change, type SpecMount, writableMounts } from "./specs.ts";
import { overlap } from "./storage.ts";

/** Set in the environment of a one-off command that opted in. */
export const optedIn = "OPTED_IN=1";

export interface Writer {
  readonly command: Invocation;
  readonly mounts: readonly SpecMount[];
}

interface Sharing {
  readonly source: string;
  readonly isAtImageVolume: boolean;
}

/** Two services without an opt-in whose tasks are copies. Both are the same for replicas. */
interface Pair extends Sharing {
  readonly one: ServiceSpec;
  readonly other: ServiceSpec;
}

export function writerOf(spec: ServiceSpec): Writer {
  return { command: spec.Container.Command, mounts: writableMounts(spec) };
}

/** Returns the storage on which two containers would be copies if they were on the same host. */
export function sharingOf(one: Writer, other: Writer): readonly Sharing[] {
  if (programOf(one.command) !== programOf(other.command)) return [];
  return one.mounts.flatMap((mine) =>
    other.mounts
      .filter((theirs) => mine.isWritable && theirs.isWritable && overlap(mine.source, theirs.source))
      .map((theirs) => ({
        source: mine.source,
        isAtImageVolume:
          isImageVolume(one.command, mine.target) || isImageVolume(other.command, theirs.target),
      })),
  );
}

function pairsOf(one: ServiceSpec, services: readonly ServiceSpec[]): readonly Pair[] {
  return services
    .filter((other) => !one.AllowMultipleWriters && !other.AllowMultipleWriters)
    .filter(({ Name }) => Name !== one.Name || (!isGlobal(one) && one.Replicas > 1))
    .flatMap((other) =>
      sharingOf(writerOf(one), writerOf(other)).map((sharing) => ({ ...sharing, one, other })),
    );
}

/** A reason why a change needs consent. One that is not `isCertain` depends on which tasks run, and where. */
export interface Need {
  readonly text: string;
  readonly isCertain: boolean;
}

/** `stated` has the most replicas that a file has asked for, by service. A command may return to that number. */
export function consentNeeded(
  change: Change,
  before: readonly ServiceSpec[],
  stated: ReadonlyMap<string, number>,
): readonly Need[] {
  const after = applied(change, before);
  const runs = (spec: ServiceSpec) => !isGlobal(spec) && spec.Replicas > 0;
  return change.specs.flatMap((spec) => {
    const old = before.find(({ Name }) => Name === spec.Name);
    const allowed = Math.max(old?.Replicas ?? 0, stated.get(spec.Name) ?? 0);
    const previous = before.map((one) => (one === old ? { ...one, Replicas: allowed } : one));
    const oldPairs = old === undefined ? [] : pairsOf({ ...old, Replicas: allowed }, previous);
    const needs = pairsOf(spec, after).flatMap(({ other, source, isAtImageVolume }): Need[] => {
      const isInFile = change.kind === "file" && change.specs.includes(other);
      const existing = oldPairs.find((pair) => pair.other.Name === other.Name && pair.source === source);
      const grows = other === spec && spec.Replicas > allowed;
      if (!isAtImageVolume && (isInFile || (other === spec && existing !== undefined && !grows))) return [];
      // A rollback may return to copies that a file asked for.
      const isNew = change.kind !== "rollback" && (existing === undefined || grows);
      const text = `${spec.Name} and ${other.Name} are copies on ${source}`;
      return [{ text, isCertain: isNew && runs(spec) && runs(other) }];
    });
    const writes = writableMounts(spec).length + anonymousTargets(spec).length > 0;
    const startsFirst = [spec.Update.Order, spec.Rollback?.Order].includes("start-first");
    if (writes && startsFirst && !spec.AllowMultipleWriters)
      needs.push({ text: `${spec.Name} is start-first`, isCertain: false });
    return needs;
  });
}

/** Checks each container that starts. */
export class SecondCopies {
  /** The services that have been in one file. A rollback or a restore may return to any file. */
  readonly #files: (readonly string[])[] = [];
  /** The services that have the opt-in, or had it during a rollout that may not be over. */
  readonly #optIns = new Set<string>();
  /** A container keeps the opt-in that it started with. */
  readonly #consenting = new WeakSet<Workload>();

  stated(specs: readonly ServiceSpec[]): void {
    this.#files.push(specs.map(({ Name }) => Name));
  }

  addOptIns(specs: readonly ServiceSpec[]): void {
    for (const { Name, AllowMultipleWriters } of specs) if (AllowMultipleWriters) this.#optIns.add(Name);
  }

  /** Withdraws the opt-ins that the services no longer have. */
  converged(specs: readonly ServiceSpec[]): void {
    this.#optIns.clear();
    this.addOptIns(specs);
  }

  /** Returns a violation if `starting` is a second copy of one of the containers on its host. */
  check(starting: Workload, running: readonly Workload[]): string | undefined {
    if (this.#hasOptedIn(starting)) this.#consenting.add(starting);
    for (const other of running.filter((one) => !this.#hasOptedIn(starting) && !this.#hasOptedIn(one)))
      for (const { source, isAtImageVolume } of sharingOf(starting, other))
        if (isAtImageVolume || !this.#areInOneFile(starting, other))
          return `${starting.name} is a second copy of ${other.name} on ${source}`;
    return undefined;
  }

  #hasOptedIn(workload: Workload): boolean {
    const { service, command } = workload;
    return command.Env.includes(optedIn) || this.#optIns.has(service) || this.#consenting.has(workload);
  }

  #areInOneFile(one: Workload, other: Workload): boolean {
    if (one.kind !== "task" || other.kind !== "task") return false;
    if (one.service === other.service) return one.slot !== other.slot;
    return this.#files.some((names) => names.includes(one.service) && names.includes(other.service));
  }
}
