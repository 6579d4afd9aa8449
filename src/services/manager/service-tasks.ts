import type { Id } from "../../core/index.ts";
import { mayReturn, type ServiceRecord, type TaskRecord, taskName, taskTemplate } from "../records.ts";
import type { TaskBoard } from "./task-board.ts";

/** What the manager has to know besides its records. */
export interface OrchestratorFacts {
  /** Time in ms since 1970. */
  readonly now: number;
  readonly newId: () => Id;
  /** Since when this manager leads, in ms since 1970. Before that, perhaps no manager has taken the nodes' reports. */
  readonly leadsSince: number;
}

/** The tasks of one service on the board. */
export class ServiceTasks {
  readonly board: TaskBoard;
  readonly service: ServiceRecord;
  readonly #facts: OrchestratorFacts;

  constructor(board: TaskBoard, service: ServiceRecord, facts: OrchestratorFacts) {
    this.board = board;
    this.service = service;
    this.#facts = facts;
  }

  /** The tasks that should run, the oldest first, by {@link slotKey}. An ended task stays until it is replaced. Orphans are left out. */
  slots(): ReadonlyMap<string, readonly TaskRecord[]> {
    return bySlot(
      this.board
        .of(this.service.id)
        .filter(({ desiredState, state }) => desiredState === "running" && state !== "orphaned"),
    );
  }

  /** Returns the tasks that should still run, but whose nodes are down. */
  orphans(): readonly TaskRecord[] {
    return this.board.of(this.service.id).filter(mayReturn);
  }

  /**
   * Adds a task as the service now describes it. The failures and the delay in `more` hold only for another attempt at the same
   * configuration. A new configuration has not failed yet, and its update has to wait for its first attempt.
   */
  add(
    place: Pick<TaskRecord, "slot" | "onlyNode"> & Partial<TaskRecord>,
    more: Partial<TaskRecord> = {},
  ): void {
    const { board, service } = this;
    const { Name, Constraints } = service.spec;
    const id = this.#facts.newId();
    board.add({
      id,
      name: taskName(Name, place.slot, id),
      service: service.id,
      slot: place.slot,
      ...(place.onlyNode && { onlyNode: place.onlyNode }),
      version: service.taskVersion,
      ...(Constraints.length > 0 && { constraints: Constraints }),
      serviceVersion: service.version,
      ...taskTemplate(service.spec),
      ...mustListen(service, place),
      desiredState: "running",
      state: "pending",
      message: "",
      created: Math.max(board.now, (place.created ?? 0) + 1), // after its predecessor, whatever clock that had
      changed: board.now,
      notBefore: 0,
      failures: 0,
      ...more,
      ...(place.version !== service.taskVersion && { notBefore: 0, failures: 0 }),
    });
  }

  /** Replaces a task by one as the service now describes it. With `startFirst`, the old one runs until the new one does. */
  replace(task: TaskRecord, { startFirst }: { readonly startFirst: boolean }): void {
    if (!startFirst) this.stop(task);
    this.add(task, startFirst ? {} : { after: task.node === undefined ? (task.after ?? task.id) : task.id });
  }

  stop(task: TaskRecord): void {
    this.board.change(task, { desiredState: "shutdown" });
  }
}

/** An update must not close a port that the former task had open. A service that goes back has no such duty. */
function mustListen(
  { spec, update, taskVersion }: ServiceRecord,
  former: Partial<TaskRecord>,
): Pick<TaskRecord, "mustListen"> {
  const isUpdating = update?.state === "updating" || update?.state === "paused";
  if (spec.Ports.length === 0 || !isUpdating || former.version === undefined) return {};
  if (former.version === taskVersion) return former.mustListen ? { mustListen: former.mustListen } : {};
  const except = former.state === "running" ? former.listeners?.closed : former.mustListen?.except;
  return { mustListen: { except: except ?? [] } };
}

/** Returns what a task has in common with its successors, besides the service. */
export function slotKey({ slot, onlyNode }: Pick<TaskRecord, "slot" | "onlyNode">): string {
  return onlyNode ?? String(slot);
}

/** Groups tasks of one service by {@link slotKey}. */
function bySlot(tasks: readonly TaskRecord[]): ReadonlyMap<string, readonly TaskRecord[]> {
  const slots = new Map<string, TaskRecord[]>();
  for (const task of tasks) {
    const slot = slots.get(slotKey(task)) ?? [];
    slot.push(task);
    slots.set(slotKey(task), slot);
  }
  return slots;
}
