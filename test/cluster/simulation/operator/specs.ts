// What the operator's requests say about storage.

import { isGlobal, type ServiceSpec } from "../../../../src/api/index.ts";
import { imageOf } from "./images.ts";
import { isAnonymous, isScratch, overlap } from "./storage.ts";

/** A command that creates or changes services. */
export interface Change {
  /** A `file` is a deploy or `service create`. */
  readonly kind: "file" | "update" | "rollback" | "restart";
  readonly specs: readonly ServiceSpec[];
  /** The services that `--prune` removes. */
  readonly pruned: readonly string[];
  /** Whether it has `--abandon-data`. */
  readonly isForced: boolean;
}

export interface SpecMount {
  readonly source: string;
  readonly target: string;
  readonly isWritable: boolean;
}

/** Returns the services that exist after a change. */
export function applied({ specs, pruned }: Change, before: readonly ServiceSpec[]): readonly ServiceSpec[] {
  const replaced = [...pruned, ...specs.map(({ Name }) => Name)];
  return [...before.filter(({ Name }) => !replaced.includes(Name)), ...specs];
}

/** A stack's services are named `STACK_SERVICE`. Any other service counts as a stack of its own. */
export function stackOf({ Name }: ServiceSpec): string {
  return Name.replace(/_.*/, "");
}

/** Returns the mounts of named volumes and of host directories that are storage. */
export function namedMounts({ Container }: ServiceSpec): readonly SpecMount[] {
  return Container.Command.Mounts.filter(({ Source }) => !isAnonymous(Source) && !isScratch(Source)).map(
    ({ Source, Target, ReadOnly }) => ({ source: Source, target: Target, isWritable: !ReadOnly }),
  );
}

export function writableMounts(spec: ServiceSpec): readonly SpecMount[] {
  return namedMounts(spec).filter(({ isWritable }) => isWritable);
}

/** Returns the paths at which the service or its image declares an anonymous volume. */
export function anonymousTargets({ Container }: ServiceSpec): readonly string[] {
  const { Image, Mounts } = Container.Command;
  return [
    ...Mounts.filter(({ Source }) => isAnonymous(Source)).map(({ Target }) => Target),
    ...imageOf(Image).Volumes.filter((path) => !Mounts.some(({ Target }) => Target === path)),
  ];
}

export function mounts(spec: ServiceSpec, source: string): boolean {
  return namedMounts(spec).some((mount) => overlap(mount.source, source));
}

export function mayRunOn({ Constraints }: ServiceSpec, hostname: string): boolean {
  return Constraints.every((text) => text.endsWith(hostname) === text.includes("=="));
}

/** Returns the replicated services that must share a node with `spec`, including itself. */
export function groupOf(spec: ServiceSpec, services: readonly ServiceSpec[]): readonly ServiceSpec[] {
  const group = new Set([spec]);
  for (const member of group)
    for (const other of services.filter((one) => !isGlobal(one)))
      if (namedMounts(member).some(({ source }) => mounts(other, source))) group.add(other);
  return [...group];
}
