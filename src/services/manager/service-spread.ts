import type { Id } from "../../core/index.ts";
import { hasEnded, type TaskRecord } from "../records.ts";
import type { ClusterView } from "./cluster-view.ts";
import { isIgnored } from "./silent-nodes.ts";

/** How long a node that has rejected a task comes last for the same service, in ms. */
const avoidMs = 600_000;

/** How the nodes have fared with the tasks of one `version` of a service. */
interface Attempts {
  /** When each node has last rejected such a task, in ms since 1970. */
  readonly rejections: Map<Id, number>;
  /** Whether a node has got such a task to run. Absent while it has none. */
  readonly hasStarted: Map<Id, boolean>;
}

/** Where the tasks of one service are, and which nodes have lately rejected them. */
export class ServiceSpread {
  readonly #counts = new Map<Id, number>();
  /** Only the versions of which a task was rejected. */
  readonly #attempts = new Map<number, Attempts>();

  /** `slots` has the tasks of each slot. */
  constructor(slots: readonly (readonly TaskRecord[])[], cluster: ClusterView) {
    for (const tasks of slots)
      for (const task of tasks)
        if (
          (task.status.state === "rejected" && cluster.now - task.status.changed < avoidMs) ||
          isIgnored(task, cluster)
        )
          this.#noteRejection(task);
    for (const tasks of slots) for (const task of tasks) this.add(task, tasks);
    for (const [version, { rejections }] of this.#attempts)
      forgetOutdated(
        rejections,
        slots.flat().filter((task) => task.spec.version === version && task.status.state === "running"),
      );
  }

  /** Counts a task. `slot` has all tasks of its slot. */
  add(task: TaskRecord, slot: readonly TaskRecord[]): void {
    const { node } = task;
    const { version, serviceVersion } = task.spec;
    const { state } = task.status;
    if (node === undefined || hasEnded(task)) return;
    const hasStarted = this.#attempts.get(version)?.hasStarted;
    hasStarted?.set(node, hasStarted.get(node) === true || state === "running");
    // During a start-first update, an older task of the slot runs too, but it will go.
    const isNewer = (other: TaskRecord) =>
      other.spec.serviceVersion > serviceVersion && other.spec.desiredState === "running" && !hasEnded(other);
    if (task.spec.desiredState === "running" && !slot.some(isNewer))
      this.#counts.set(node, this.count(node) + 1);
  }

  /** Returns how many tasks of the service a node will keep. */
  count(node: Id): number {
    return this.#counts.get(node) ?? 0;
  }

  /** Returns when a node has lately rejected a task of a version, in ms since 1970, or 0. The node may lack the program or the port. */
  rejectedAt(node: Id, version: number): number {
    return this.#attempts.get(version)?.rejections.get(node) ?? 0;
  }

  /**
   * Whether a node comes last for the tasks of a version. After rejections, a node that still tries its first such task is no better than
   * those that have rejected one. Otherwise it would get all tasks, also if the cause is gone everywhere.
   */
  isAvoided(node: Id, version: number): boolean {
    const attempts = this.#attempts.get(version);
    return (
      attempts !== undefined && (attempts.rejections.has(node) || attempts.hasStarted.get(node) === false)
    );
  }

  #noteRejection({ node, spec: { version }, status: { changed } }: TaskRecord): void {
    if (node === undefined) return;
    const attempts: Attempts = this.#attempts.get(version) ?? {
      rejections: new Map(),
      hasStarted: new Map(),
    };
    attempts.rejections.set(node, Math.max(changed, attempts.rejections.get(node) ?? 0));
    this.#attempts.set(version, attempts);
  }
}

/**
 * A node that has rejected a task and then runs one shows that the cause has changed. So all earlier rejections say nothing any more:
 * the cause may be gone on the other nodes too.
 */
function forgetOutdated(rejections: Map<Id, number>, running: readonly TaskRecord[]): void {
  const recoveries = new Map<Id, number>();
  for (const { node, status } of running) {
    const { changed } = status;
    if (node !== undefined && changed > (rejections.get(node) ?? changed))
      recoveries.set(node, Math.min(changed, recoveries.get(node) ?? changed));
  }
  const lastRecovery = Math.max(0, ...recoveries.values());
  for (const [node, rejected] of rejections) if (rejected < lastRecovery) rejections.delete(node);
}
