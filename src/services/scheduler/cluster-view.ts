import {
  fabricTable,
  type NodeRecord,
  type NodeStatus,
  networkTable,
  nodeStatus,
  settingsKey,
} from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { fillTask } from "../model/placeholders.ts";
import type { StorageKind } from "../model/protocol.ts";
import {
  type ServiceRecord,
  serviceTable,
  type TaskRecord,
  type TaskTemplate,
  virtualTable,
} from "../model/records.ts";
import { activeMove, type MoveRecord } from "../model/volume-move.ts";
import { loginTable } from "../secrets/index.ts";
import { viewOf } from "../storage/pins.ts";
import { NodeLoad } from "./node-load.ts";
import { type TaskChange, type TaskIndex, templateFor } from "./task-index.ts";
import { templateOf } from "./task-template.ts";

/** Inputs to one orchestration pass, other than the store. */
export interface OrchestratorInput {
  /** The current time, in Unix ms. */
  readonly now: number;
  readonly newId: () => Id;
  /**
   * When this manager became leader or its clock last jumped, in Unix ms. Timeouts restart at this time,
   * because earlier task reports may have been missed and earlier timestamps came from a different clock.
   */
  readonly leadsSince: number;
  /** Maximum number of replicas that a rolling update may start replacing in one pass. */
  readonly maxSlots: number;
}

/** Returns the cluster's heartbeat timeout in ms, or 0 if it is not set. */
export function heartbeatTimeoutIn(reader: StoreReader): number {
  return fabricTable.get(reader, settingsKey)?.times.heartbeatTimeout ?? 0;
}

/** Clock differences up to this size are ignored. They shift a delay or timeout by at most as much. */
export const clockToleranceMs = 5000;

const removed: NodeStatus = nodeStatus("removed");

/** State shared by all slots in one orchestration pass: the time, nodes, load and templates. */
export class ClusterView {
  readonly facts: OrchestratorInput;
  readonly index: TaskIndex;
  /** Node load, including this pass's changes. */
  readonly load: NodeLoad;
  /**
   * How long a ready node has to acknowledge a task. Scales with the heartbeat timeout, because managers of
   * large clusters are slow and rescheduling would slow them further.
   */
  readonly assignedMs: number;
  readonly reader: StoreReader;
  /** The storage records, including this pass's changes. */
  readonly storageView: ReturnType<typeof viewOf>;
  /** The volume move in progress. */
  readonly move: MoveRecord | undefined;
  /** Cached by template ID. A service's current template is also cached by service ID. */
  readonly #templates = new Map<Id, TaskTemplate>();

  /** `index` must be consistent with `reader`. */
  constructor(reader: StoreReader, index: TaskIndex, facts: OrchestratorInput) {
    this.facts = facts;
    this.index = index;
    this.load = new NodeLoad(index.load);
    this.assignedMs = Math.max(30_000, 3 * heartbeatTimeoutIn(reader));
    this.reader = reader;
    this.storageView = viewOf(reader);
    this.move = activeMove(reader);
  }

  /** The time of this pass, in Unix ms. */
  get now(): number {
    return this.facts.now;
  }

  /**
   * Converts the stored timestamp of a past event to this leader's clock. A timestamp in the future was
   * written under a different clock, so all that is known is that the event precedes `leadsSince`.
   */
  timeOf(timestamp: number): number {
    return timestamp > this.now + clockToleranceMs ? this.facts.leadsSince - 1 : timestamp;
  }

  /** Returns when a timeout that began at the stored timestamp `since` expires, or Infinity if it is unset. */
  deadline(since: number | undefined, timeoutMs: number): number {
    if (since === undefined) return Number.POSITIVE_INFINITY;
    return Math.max(this.timeOf(since), this.facts.leadsSince) + timeoutMs;
  }

  /** Returns a node's record, or undefined if it was removed or `id` is undefined. */
  node(id: Id | undefined): NodeRecord | undefined {
    return id && this.index.nodes.all.get(id)?.node;
  }

  /** Returns a node's status. A removed node counts as down. */
  statusOf(node: Id): NodeStatus {
    return this.index.nodes.all.get(node)?.status ?? removed;
  }

  isReady(node: Id | undefined): boolean {
    return node !== undefined && this.statusOf(node).state === "ready";
  }

  /** Whether registry credentials are stored for the service. */
  hasLogin(service: Id): boolean {
    return loginTable.has(this.reader, service);
  }

  templateOf(task: TaskRecord): TaskTemplate {
    return this.#templates.getOrInsertComputed(task.spec.template, () => templateFor(this.reader, task));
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

  /** Returns the template for a service's new tasks, which may not be stored yet. */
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

  /** Updates the node load. Slots call this for every task change. */
  noteChange({ before, after }: TaskChange): void {
    if (before !== undefined) this.load.count(before, this.templateOf(before), -1);
    if (after !== undefined) this.load.count(after, this.templateOf(after), 1);
  }
}
