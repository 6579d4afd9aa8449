import { Events, type Id, WeftError } from "../../core/index.ts";
import type { Store, StoreReader } from "../../core/store/index.ts";
import {
  hasEnded,
  mayReturn,
  type SlotKey,
  slotKey,
  type TaskRecord,
  type TaskTemplate,
  taskTable,
  templateTable,
} from "../model/records.ts";
import { NodeIndex } from "./node-index.ts";
import { NodeLoad } from "./node-load.ts";

/** A task before and after a commit. Assigning a task to a node appears as a delete and an add. */
export interface TaskChange {
  readonly before: TaskRecord | undefined;
  readonly after: TaskRecord | undefined;
}

interface ServiceEntry {
  /** Tasks by slot, oldest first. */
  readonly slots: Map<SlotKey, readonly TaskRecord[]>;
  /** Templates with their total and live (unfinished or recoverable) task counts. */
  readonly templates: Map<Id, { readonly template: TaskTemplate; tasks: number; live: number }>;
}

/**
 * An in-memory index of tasks by service and slot, and of nodes and their load. Updated on every commit so
 * that queries never scan all tasks. Transactions that use it must set `afterWatchers`.
 */
export class TaskIndex {
  readonly changes = new Events<TaskChange>();
  readonly load = new NodeLoad();
  readonly nodes: NodeIndex;
  readonly #store: Store;
  /** Keyed by store key. */
  readonly #tasks = new Map<string, TaskRecord>();
  readonly #services = new Map<Id, ServiceEntry>();

  /** Loads all tasks and watches them for as long as the store is open. Throws STORE. */
  constructor(store: Store) {
    this.#store = store;
    for (const [key, task] of taskTable.entries(store)) this.#apply(key, task); // first, so that an error leaks no watcher
    this.nodes = new NodeIndex(store);
    taskTable.watch(store, (keys, values) => {
      for (const [at, key] of keys.entries())
        this.#apply(key, values[at] === undefined ? undefined : taskTable.read(key, values[at]));
    });
  }

  /** IDs of the services that have tasks, including removed services. */
  get services(): readonly Id[] {
    return [...this.#services.keys()];
  }

  /** Returns a service's tasks by slot, oldest first. Empty slots are omitted. */
  slotsOf(service: Id): ReadonlyMap<SlotKey, readonly TaskRecord[]> {
    return this.#services.get(service)?.slots ?? new Map();
  }

  /** Returns a service's tasks, including finished ones. */
  tasksOf(service: Id): readonly TaskRecord[] {
    return [...this.slotsOf(service).values()].flat();
  }

  /** Returns a service's task templates. `onlyLive` ignores tasks that have finished for good. */
  templatesOf(service: Id, { onlyLive = false } = {}): readonly TaskTemplate[] {
    const entries = [...(this.#services.get(service)?.templates.values() ?? [])];
    return entries.filter(({ live }) => live > 0 || !onlyLive).map(({ template }) => template);
  }

  #apply(key: string, after: TaskRecord | undefined): void {
    const before = this.#tasks.get(key);
    if (after === undefined) this.#tasks.delete(key);
    else this.#tasks.set(key, after);
    if (after !== undefined) this.#count(after, 1);
    if (before !== undefined) this.#count(before, -1);
    this.changes.emit({ before, after });
  }

  /** Adds a task to the index, or removes it if `sign` is -1. */
  #count(task: TaskRecord, sign: 1 | -1): void {
    const { slots, templates }: ServiceEntry = this.#services.get(task.service) ?? {
      slots: new Map(),
      templates: new Map(),
    };
    const entry = templates.get(task.spec.template) ?? {
      template: templateFor(this.#store, task),
      tasks: 0,
      live: 0,
    };
    entry.tasks += sign;
    if (!hasEnded(task) || mayReturn(task)) entry.live += sign;
    if (entry.tasks === 0) templates.delete(task.spec.template);
    else templates.set(task.spec.template, entry);
    this.load.count(task, entry.template, sign);

    const previous = slots.get(slotKey(task)) ?? [];
    const tasks =
      sign === 1
        ? [...previous, task].sort((a, b) => a.sequence - b.sequence)
        : previous.toSpliced(previous.indexOf(task), 1);
    if (tasks.length === 0) slots.delete(slotKey(task));
    else slots.set(slotKey(task), tasks);
    if (slots.size === 0) this.#services.delete(task.service);
    else if (!this.#services.has(task.service)) this.#services.set(task.service, { slots, templates });
  }
}

/** Looks up a task's template. Throws STORE if it is missing. */
export function templateFor(reader: StoreReader, { name, spec: { template } }: TaskRecord): TaskTemplate {
  const found = templateTable.get(reader, template);
  if (found === undefined)
    throw new WeftError("STORE", `the template for task ${name} is missing. Restore from a backup`);
  return found;
}

/** Sorts tasks oldest first, with tiebreakers so that all managers agree on the order. */
export function byAge(a: TaskRecord, b: TaskRecord): number {
  return a.created - b.created || a.slot - b.slot || (a.id < b.id ? -1 : Number(a.id > b.id));
}
