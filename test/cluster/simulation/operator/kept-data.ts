// Rule 3: a stack keeps its data mounted. Also checks that an anonymous volume stays with its slot.

import type { ServiceSpec } from "../../../../src/api/index.ts";
import type { Machine, OpenMount, Workload } from "./machine.ts";
import {
  anonymousTargets,
  applied,
  type Change,
  namedMounts,
  type SpecMount,
  stackOf,
  writableMounts,
} from "./specs.ts";
import { isAnonymous, rowsIn } from "./storage.ts";

/** The data that a replica wrote at one path. */
export interface Kept {
  readonly stack: string;
  service: string;
  /** 0 for a global service, which has separate data on each host. */
  readonly slot: number;
  readonly machine: Machine;
  readonly mount: OpenMount;
  /** Set if a change had removed the mount before the task started, so no check could see this data. */
  readonly isLate: boolean;
  /** The last row. */
  row: string;
}

export class KeptData {
  #kept: Kept[] = [];

  get all(): readonly Kept[] {
    return [...this.#kept];
  }

  /** Returns a violation if a replica starts without its slot's anonymous data, or with that of another. */
  checkStart(machine: Machine, workload: Workload): string | undefined {
    const { name, service, mounts } = workload;
    for (const { target, directory } of mounts.filter(({ source }) => isAnonymous(source))) {
      const rows = rowsIn(directory);
      if (mounts.some((other) => other.directory === directory && other.target !== target))
        return `${name} has the same anonymous volume at ${target} and another path`;
      for (const kept of this.#kept.filter(({ mount }) => isAnonymous(mount.source))) {
        const isOwn = isOf(kept, machine, workload) && kept.mount.target === target;
        if (isOwn && !rows.includes(kept.row)) return `${name} starts without its rows at ${target}`;
        // A global service that replaces a replicated one, or the reverse, may continue on its files.
        const isSameMode = (kept.slot === 0) === (workload.slot === 0);
        if (kept.service === service && isSameMode && !isOwn && rows.includes(kept.row))
          return `${name} has the rows of slot ${kept.slot} at ${kept.mount.target} in ${target}`;
      }
    }
    return undefined;
  }

  started(machine: Machine, spec: ServiceSpec, workload: Workload): void {
    const stack = stackOf(spec);
    const { service, slot, mounts } = workload;
    for (const mount of mounts.filter(({ isWritable }) => isWritable)) {
      const isLate = !isMounted({ stack, service, mount }, [spec]);
      const isReplaced = (kept: Kept) =>
        isOf(kept, machine, workload) &&
        kept.mount.target === mount.target &&
        kept.mount.source === mount.source;
      this.#kept = [
        ...this.#kept.filter((kept) => !isReplaced(kept)),
        { stack, service, slot, machine, mount, isLate, row: "" },
      ];
    }
  }

  wrote(mount: OpenMount, row: string): void {
    for (const kept of this.#kept) if (kept.mount === mount) kept.row = row;
  }

  /** Hands the anonymous volumes of pruned services to the new services that have one at the same path. */
  renamed({ specs, pruned }: Change, before: readonly ServiceSpec[]): void {
    const added = specs.filter(({ Name }) => !before.some((old) => old.Name === Name));
    for (const kept of this.#kept.filter(
      ({ service, mount }) => pruned.includes(service) && isAnonymous(mount.source),
    )) {
      const [heir, ...others] = added.filter((spec) => anonymousTargets(spec).includes(kept.mount.target));
      if (heir !== undefined && others.length === 0) kept.service = heir.Name;
    }
  }

  forget(isGivenUp: (kept: Kept) => boolean): void {
    this.#kept = this.#kept.filter((kept) => !isGivenUp(kept));
  }
}

function isOf(kept: Kept, machine: Machine, { service, slot }: Workload): boolean {
  return kept.service === service && kept.slot === slot && (slot > 0 || kept.machine === machine);
}

/** Whether a service of the stack has the data at the path where it was written. */
export function isMounted(
  { stack, service, mount }: Pick<Kept, "stack" | "service"> & { readonly mount: SpecMount },
  services: readonly ServiceSpec[],
): boolean {
  return services.some((spec) =>
    isAnonymous(mount.source)
      ? spec.Name === service && anonymousTargets(spec).includes(mount.target)
      : stackOf(spec) === stack &&
        namedMounts(spec).some(({ source, target }) => source === mount.source && target === mount.target),
  );
}

/** Whether a change unmounts a stack's data, or starts the replica that wrote it without the mount. */
export function leavesBehind(change: Change, before: readonly ServiceSpec[], kept: Kept): boolean {
  const after = applied(change, before);
  if (kept.isLate || isMounted(kept, after)) return false;
  const spec = change.specs.find(({ Name }) => Name === kept.service);
  if (spec !== undefined) return kept.slot <= spec.Replicas;
  const isTakenOver = after.flatMap(writableMounts).some(({ source }) => source === kept.mount.source);
  return isMounted(kept, before) && !isTakenOver;
}

/** Whether `--abandon-data` applies to data: its service doesn't mount it, or is not in the stack's file. */
export function isAbandonedBy({ kind, specs }: Change, after: readonly ServiceSpec[], kept: Kept): boolean {
  const own = specs.filter(({ Name }) => Name === kept.service);
  if (own.length > 0) return !isMounted(kept, own);
  const isInStack = kind === "file" && specs.some((spec) => stackOf(spec) === kept.stack);
  const writers = after.filter((spec) =>
    writableMounts(spec).some(({ source }) => source === kept.mount.source),
  );
  return isInStack && !isMounted(kept, [...writers, ...after.filter(({ Name }) => Name === kept.service)]);
}
