import {
  fabricTable,
  type NodeRecord,
  type NodeStatus,
  networkTable,
  nodeStatus,
  settingsKey,
} from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import { loginTable } from "../../secrets/index.ts";
import type { StoreReader } from "../../store/index.ts";
import { fillTask } from "../placeholders.ts";
import type { StorageKind } from "../protocol.ts";
import {
  type ServiceRecord,
  serviceTable,
  type TaskRecord,
  type TaskTemplate,
  virtualTable,
} from "../records.ts";
import { NodeLoad } from "./node-load.ts";
import { type TaskChange, type TaskIndex, templateFor } from "./task-index.ts";
import { templateOf } from "./task-template.ts";

/** What the manager has to know besides its records. */
export interface OrchestratorFacts {
  /** Time in ms since 1970. */
  readonly now: number;
  readonly newId: () => Id;
  /** Since when this manager leads, in ms since 1970. Before that, perhaps no manager has taken the nodes' reports. */
  readonly leadsSince: number;
  /** The most slots in which one decision begins a step of an update. */
  readonly mostSlots: number;
}

/** Returns the cluster's heartbeat timeout in ms, or 0 if the records have none. */
export function heartbeatTimeoutIn(reader: StoreReader): number {
  return fabricTable.get(reader, settingsKey)?.times.heartbeatTimeout ?? 0;
}

const removed: NodeStatus = nodeStatus("removed");

/** What the slots of one decision share: the time, the nodes with their load, and the templates. */
export class ClusterView {
  readonly facts: OrchestratorFacts;
  readonly index: TaskIndex;
  /** The load with the changes of this decision. */
  readonly load: NodeLoad;
  /**
   * How long a ready node may take to say that it has got a task, in ms. The managers of thousands of nodes are slow, and would get slower
   * if they moved tasks for that. Such a cluster has a longer heartbeat timeout.
   */
  readonly assignedMs: number;
  readonly reader: StoreReader;
  /** By the ids of the templates, and of the services whose new tasks have them. */
  readonly #templates = new Map<Id, TaskTemplate>();

  /** `index` has to match `reader`. */
  constructor(reader: StoreReader, index: TaskIndex, facts: OrchestratorFacts) {
    this.facts = facts;
    this.index = index;
    this.load = new NodeLoad(index.load);
    this.assignedMs = Math.max(30_000, 3 * heartbeatTimeoutIn(reader));
    this.reader = reader;
  }

  /** The time of the decision, in ms since 1970. */
  get now(): number {
    return this.facts.now;
  }

  /** Returns a node's record. Undefined if the node was removed, and for a task that has no node. */
  node(id: Id | undefined): NodeRecord | undefined {
    return id && this.index.nodes.all.get(id)?.node;
  }

  /** Returns how a node is. */
  statusOf(node: Id): NodeStatus {
    return this.index.nodes.all.get(node)?.status ?? removed;
  }

  isReady(node: Id | undefined): boolean {
    return node !== undefined && this.statusOf(node).state === "ready";
  }

  /** Whether the managers have a login for a service's images. */
  hasLogin(service: Id): boolean {
    return loginTable.has(this.reader, service);
  }

  templateOf(task: TaskRecord): TaskTemplate {
    const template = this.#templates.get(task.spec.template) ?? templateFor(this.reader, task);
    this.#templates.set(task.spec.template, template);
    return template;
  }

  /** Returns the volumes and directories that a prepared task writes to. */
  writtenMounts(task: TaskRecord): readonly { readonly source: string; readonly kind: StorageKind }[] {
    const { Mounts } = fillTask(task, this.templateOf(task), this.node(task.node)).container.Command;
    return Mounts.map(({ Source }, at) => ({
      source: Source,
      kind: task.status.storage?.[at] ?? "disposable",
    })).filter(({ kind }) => kind !== "disposable");
  }

  tasksOfRemovedServices(): readonly TaskRecord[] {
    const { index, reader } = this;
    return index.services.filter((id) => !serviceTable.has(reader, id)).flatMap((id) => index.tasksOf(id));
  }

  /** Returns the template of a service's new tasks. The records may not have it yet. */
  newTemplate(service: ServiceRecord): TaskTemplate {
    const known = this.#templates.get(service.id);
    if (known !== undefined) return known;
    const overlays = virtualTable
      .list(this.reader, service.id)
      .flatMap(({ network }) => networkTable.get(this.reader, network) ?? []);
    const template = templateOf(service, overlays);
    this.#templates.set(service.id, template).set(template.id, template);
    return template;
  }

  /** Counts the change of a task. Each slot calls it. */
  noteChange({ before, after }: TaskChange): void {
    if (before !== undefined) this.load.count(before, this.templateOf(before), -1);
    if (after !== undefined) this.load.count(after, this.templateOf(after), 1);
  }
}
