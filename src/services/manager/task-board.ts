import { type NodeStatus, statusOf } from "../../cluster/index.ts";
import { deepEqual, type Id, WeftError } from "../../core/index.ts";
import { loginTable } from "../../secrets/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import {
  backendKey,
  backendTable,
  hasEnded,
  mayReturn,
  type ServiceRecord,
  serviceTable,
  type TaskCounts,
  type TaskRecord,
  taskKey,
  taskTable,
  type UpdateProgress,
} from "../records.ts";
import { rollBackService, type ServiceParts } from "./put-service.ts";
import { leaveUnusedNetworks } from "./used-networks.ts";

/** The tasks of the cluster while the manager decides about them, and what it has changed. */
export class TaskBoard {
  /** The time of the decision, in ms since 1970. */
  readonly now: number;
  readonly #reader: StoreReader;
  readonly #statuses = new Map<Id, NodeStatus>();
  readonly #stored: ReadonlyMap<Id, TaskRecord>;
  readonly #tasks = new Map<Id, TaskRecord>();
  readonly #ofService = new Map<Id, Id[]>();
  readonly #updates = new Map<ServiceRecord, UpdateProgress>();
  #due = Number.POSITIVE_INFINITY;

  constructor(reader: StoreReader, now: number) {
    this.now = now;
    this.#reader = reader;
    this.#stored = new Map(taskTable.list(reader).map((task) => [task.id, task]));
    for (const task of [...this.#stored.values()].sort((a, b) => a.created - b.created)) this.add(task);
  }

  get all(): readonly TaskRecord[] {
    return [...this.#tasks.values()];
  }

  /** Returns a service's tasks, the oldest first. */
  of(service: Id): readonly TaskRecord[] {
    return (this.#ofService.get(service) ?? []).flatMap((id) => this.#tasks.get(id) ?? []);
  }

  /** Returns how a node is. */
  statusOf(node: Id): NodeStatus {
    const status = this.#statuses.get(node) ?? statusOf(this.#reader, node);
    this.#statuses.set(node, status);
    return status;
  }

  /** Whether the managers have a login for a service's images. */
  hasLogin(service: Id): boolean {
    return loginTable.has(this.#reader, service);
  }

  get(id: Id): TaskRecord | undefined {
    return this.#tasks.get(id);
  }

  add(task: TaskRecord): void {
    this.#tasks.set(task.id, task);
    const siblings = this.#ofService.get(task.service) ?? [];
    siblings.push(task.id);
    this.#ofService.set(task.service, siblings);
  }

  /** Changes fields of a task. */
  change({ id }: TaskRecord, fields: Partial<TaskRecord>): void {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    const isNewState = fields.state !== undefined && fields.state !== task.state;
    this.#tasks.set(id, { ...task, ...fields, ...(isNewState ? { changed: this.now } : {}) });
  }

  remove({ id }: TaskRecord): void {
    this.#tasks.delete(id);
  }

  /** Ends a service's update. With the state `rolling-back`, the service gets its former configuration. */
  endUpdate(service: ServiceRecord, state: UpdateProgress["state"], message: string): void {
    this.#updates.set(service, {
      state,
      message,
      since: service.version,
      changed: Math.max(this.now, service.updated),
    });
  }

  /** Asks for another decision at this time, in ms since 1970. */
  lookAgainAt(time: number): void {
    if (time > this.now) this.#due = Math.min(this.#due, time);
  }

  /** When another decision is due, in ms since 1970. Infinity if only a change of the records makes one necessary. */
  get due(): number {
    return this.#due;
  }

  get hasChanges(): boolean {
    return (
      this.#updates.size > 0 ||
      this.#tasks.size !== this.#stored.size ||
      this.all.some((task) => !deepEqual(task, this.#stored.get(task.id))) ||
      this.#changedBackends().size > 0
    );
  }

  /** Writes what has changed. */
  write(transaction: Transaction, parts: ServiceParts): void {
    for (const [service, update] of this.#updates) writeUpdate(transaction, parts, service, update);
    for (const former of this.#stored.values()) {
      const now = this.#tasks.get(former.id);
      if (now === undefined || taskKey(now) !== taskKey(former))
        taskTable.delete(transaction, taskKey(former));
    }
    for (const task of this.#tasks.values())
      if (!deepEqual(task, this.#stored.get(task.id))) taskTable.put(transaction, taskKey(task), task);
    for (const [key, count] of this.#changedBackends())
      if (count === undefined) backendTable.delete(transaction, key);
      else backendTable.put(transaction, key, count);
    const changed = [...this.#stored.values()].filter((task) => task !== this.#tasks.get(task.id));
    leaveUnusedNetworks(
      transaction,
      changed.map(({ service }) => service),
    );
  }

  /** Returns the records of {@link backendTable} that do not match the tasks, with their right values. */
  #changedBackends(): ReadonlyMap<string, TaskCounts | undefined> {
    const counts = new Map<string, TaskCounts | undefined>();
    for (const task of this.#tasks.values()) {
      if (task.node === undefined || (hasEnded(task) && !mayReturn(task))) continue;
      const key = backendKey(task.service, task.node);
      const { serving, stopping } = counts.get(key) ?? { serving: 0, stopping: 0 };
      counts.set(
        key,
        task.desiredState === "running"
          ? { serving: serving + 1, stopping }
          : { serving, stopping: stopping + 1 },
      );
    }
    for (const [key, value] of backendTable.entries(this.#reader))
      if (deepEqual(counts.get(key), value)) counts.delete(key);
      else counts.set(key, counts.get(key));
    return counts;
  }
}

function writeUpdate(
  transaction: Transaction,
  parts: ServiceParts,
  service: ServiceRecord,
  update: UpdateProgress,
): void {
  try {
    if (update.state === "rolling-back") rollBackService(transaction, parts, service, update.message);
    else serviceTable.put(transaction, service.id, { ...service, update });
  } catch (error) {
    if (!(error instanceof WeftError)) throw error;
    const message = `${update.message}; the service cannot go back: ${error.message}`;
    serviceTable.put(transaction, service.id, {
      ...service,
      update: { ...update, state: "paused", message },
    });
  }
}
