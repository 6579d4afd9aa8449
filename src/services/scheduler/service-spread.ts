import type { Id } from "../../core/index.ts";
import { parsePreference } from "../model/constraints.ts";
import { hasEnded, type TaskRecord } from "../model/records.ts";
import type { ClusterView } from "./cluster-view.ts";
import { isUnacked } from "./unresponsive-nodes.ts";

/** How long a node is deprioritized for a service after rejecting one of its tasks. */
const avoidMs = 600_000;

/** Per-node outcomes for the tasks of one service version. */
interface Attempts {
  /** When each node last rejected a task, in Unix ms. */
  readonly rejections: Map<Id, number>;
  /** Whether any task has reached `running` on each node. No entry if the node has no task. */
  readonly hasStarted: Map<Id, boolean>;
}

/** Tracks how a service's tasks are spread across nodes, and which nodes recently rejected them. */
export class ServiceSpread {
  readonly #counts = new Map<Id, number>();
  /** Task counts per group of nodes that share the values of the placement preferences. */
  readonly #groupCounts = new Map<string, number>();
  readonly #preferences: readonly ReturnType<typeof parsePreference>[];
  readonly #cluster: ClusterView;
  /** Only includes versions that have had a rejection. */
  readonly #attempts = new Map<number, Attempts>();

  /** `slots` is the service's tasks, grouped by slot. */
  constructor(
    slots: readonly (readonly TaskRecord[])[],
    cluster: ClusterView,
    spreadOver: readonly string[] = [],
  ) {
    this.#cluster = cluster;
    this.#preferences = spreadOver.map(parsePreference);
    for (const tasks of slots)
      for (const task of tasks)
        if (
          (task.status.state === "rejected" && cluster.now - cluster.timeOf(task.status.changed) < avoidMs) ||
          isUnacked(task, cluster)
        )
          this.#noteRejection(task);
    for (const tasks of slots) for (const task of tasks) this.add(task, tasks);
    for (const [version, { rejections }] of this.#attempts)
      clearOutdated(
        rejections,
        slots.flat().filter((task) => task.spec.version === version && task.status.state === "running"),
      );
  }

  /** Counts a task. `slot` is the list of all tasks in its slot. */
  add(task: TaskRecord, slot: readonly TaskRecord[]): void {
    const { node } = task;
    const { version, serviceVersion } = task.spec;
    const { state } = task.status;
    if (node === undefined || hasEnded(task)) return;
    const hasStarted = this.#attempts.get(version)?.hasStarted;
    hasStarted?.set(node, hasStarted.get(node) === true || state === "running");
    // Don't count an old task that a start-first update is about to replace.
    const isNewer = (other: TaskRecord) =>
      other.spec.serviceVersion > serviceVersion && other.spec.desiredState === "running" && !hasEnded(other);
    if (task.spec.desiredState !== "running" || slot.some(isNewer)) return;
    this.#counts.set(node, this.count(node) + 1);
    for (const group of this.#groupsOf(node))
      this.#groupCounts.set(group, (this.#groupCounts.get(group) ?? 0) + 1);
  }

  /** Returns the task count of a node's group at each preference level, such as its zone and then its rack. */
  groupCounts(node: Id): readonly number[] {
    return this.#groupsOf(node).map((group) => this.#groupCounts.get(group) ?? 0);
  }

  /** As in Swarm, the nodes that lack a label form a group of their own. */
  #groupsOf(id: Id): readonly string[] {
    const node = this.#cluster.node(id);
    const values = this.#preferences.map((read) => node && read(node));
    return values.map((_, level) => JSON.stringify(values.slice(0, level + 1)));
  }

  /** Returns the service's task count on a node, excluding tasks being stopped or replaced. */
  count(node: Id): number {
    return this.#counts.get(node) ?? 0;
  }

  /** Returns when a node last rejected a task of this service version, in Unix ms, or 0 if never. */
  rejectedAt(node: Id, version: number): number {
    return this.#attempts.get(version)?.rejections.get(node) ?? 0;
  }

  /**
   * Whether to avoid a node because it rejected a task of this service version. After any rejection, nodes
   * that are still starting their first task are avoided too, so that one untested node doesn't receive every
   * task.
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
 * Forgets earlier rejections once any of the rejecting nodes runs a task successfully, since the problem may
 * be fixed on the other nodes too.
 */
function clearOutdated(rejections: Map<Id, number>, running: readonly TaskRecord[]): void {
  const recoveries = new Map<Id, number>();
  for (const { node, status } of running) {
    const { changed } = status;
    if (node !== undefined && changed > (rejections.get(node) ?? changed))
      recoveries.set(node, Math.min(changed, recoveries.get(node) ?? changed));
  }
  const lastRecovery = Math.max(0, ...recoveries.values());
  for (const [node, rejected] of rejections) if (rejected < lastRecovery) rejections.delete(node);
}
