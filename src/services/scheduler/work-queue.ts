import { isGlobal } from "../../api/index.ts";
import { fabricTable } from "../../cluster/index.ts";
import { groupBy, Heap, type Id, isId, type Unsubscribe } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { blockedTable, readableService } from "../model/blocked.ts";
import { latestRebalance, rebalanceTable } from "../model/rebalance.ts";
import {
  hasEnded,
  mayBeRunning,
  type SlotKey,
  serviceTable,
  slotKey,
  type TaskRecord,
  taskTable,
  templateTable,
} from "../model/records.ts";
import { activeMove, moveTable } from "../model/volume-move.ts";
import { storageTable } from "../storage/record.ts";
import { recoveryTable } from "../storage/recovery.ts";
import { heartbeatTimeoutIn } from "./cluster-view.ts";
import type { Slot } from "./slot.ts";
import { SlotMap } from "./slot-map.ts";
import type { DueSlots } from "./task-board.ts";
import type { TaskChange, TaskIndex } from "./task-index.ts";
import { wholeService } from "./update.ts";

/** Size limits for one orchestration pass. */
export interface BatchLimits {
  readonly slots: number;
  /** Maximum node evaluations per pass. Placing a service evaluates every node. */
  readonly nodeVisits: number;
  /** How many tasks to retry at once for each blocking reason. If one succeeds, more are retried. */
  readonly retries: number;
}

/** A pass of this size takes about 25 ms. */
export const defaultBatchLimits: BatchLimits = { slots: 250, nodeVisits: 20_000, retries: 50 };

/** A timer that requeues a slot at `time`, in Unix ms. */
interface Timer {
  readonly time: number;
  readonly service: Id;
  readonly key: SlotKey;
}

/**
 * The orchestrator's work queue of slots that need reconciling:
 *
 * - A task change queues the task's slot.
 * - A service change queues all of the service's slots.
 * - A node change queues the slots of the node's tasks, and the node's slot in every global service.
 * - Unschedulable tasks are queued when nodes, load, volume locations or volume sharing change.
 * - Tasks that are stuck on a node are also queued when any node accepts a task.
 * - The start or end of a volume move, or of a pause in deploys, queues every slot.
 * - A request to rebalance queues its first service. That service's passes advance the rebalance.
 * - An expired timer queues its slot.
 * - Changing the heartbeat timeout queues every slot, because the timers depend on it.
 *
 * A new queue starts with every slot queued, so it does not need to be persisted.
 */
export class WorkQueue {
  readonly #store: Store;
  readonly #index: TaskIndex;
  readonly #limits: BatchLimits;
  readonly #stops: readonly Unsubscribe[];
  /** Queued slots, in FIFO order. */
  readonly #due = new SlotMap<true>();
  /** Each slot's current timer. The heap also contains superseded timers. */
  readonly #timers = new SlotMap<Timer>();
  readonly #byTime = new Heap<Timer>((a, b) => a.time - b.time);
  /** Slots whose task can't be scheduled, with the reason. */
  readonly #unplaced = new SlotMap<string>();
  /** Nodes whose load or records have changed since the last pass. */
  readonly #changedNodes = new Set<Id>();
  /** Services whose unschedulable tasks should be retried. */
  readonly #retried = new Set<Id>();
  /** Services with a stuck task that no other node could take. */
  readonly #stuck = new Set<Id>();
  readonly #globalServices = new Set<Id>();
  /** Services that get passes of their own, with the earliest time for the next one. */
  readonly #isolated = new Map<Id, number>();

  /** Watches the store until {@link close}. */
  constructor(store: Store, index: TaskIndex, limits: BatchLimits) {
    this.#store = store;
    this.#index = index;
    this.#limits = limits;
    this.queueAll();
    let timeout = heartbeatTimeoutIn(store);
    const fence = () => activeMove(store)?.state === "copying" && activeMove(store)?.id;
    let move = fence();
    let { isPaused } = index.nodes;
    this.#stops = [
      index.changes.subscribe((change) => this.#onTask(change)),
      index.nodes.changes.subscribe((id) => {
        if (index.nodes.isPaused !== isPaused) this.queueAll();
        isPaused = index.nodes.isPaused;
        this.#onNode(id);
      }),
      serviceTable.watch(store, (keys) => {
        for (const id of keys.filter(isId)) this.#onService(id);
      }),
      ...[serviceTable, storageTable, recoveryTable].map((table) =>
        table.watch(store, () => {
          for (const service of this.#unplaced.services) this.#retried.add(service);
        }),
      ),
      moveTable.watch(store, () => {
        if (fence() !== move) this.queueAll();
        move = fence();
      }),
      rebalanceTable.watch(store, () => {
        const [service] = latestRebalance(store).services;
        if (service !== undefined) this.#due.set(service, wholeService, true);
      }),
      fabricTable.watch(store, () => {
        if (heartbeatTimeoutIn(store) !== timeout) this.queueAll();
        timeout = heartbeatTimeoutIn(store);
      }),
    ];
  }

  close(): void {
    for (const stop of this.#stops) stop();
  }

  /** Returns when the next pass is due, in Unix ms: at most `now` if work is ready, or Infinity if idle. */
  nextDecision(now: number): number {
    this.#fireTimers(now);
    this.#retryUnplaced();
    const timer = this.#byTime.min?.time ?? Number.POSITIVE_INFINITY;
    return this.#due.services.reduce((next, id) => Math.min(next, this.#isolated.get(id) ?? now), timer);
  }

  /** Dequeues a batch of slots. Does not read the store, so it is safe to call in a transaction. */
  take(now: number): readonly DueSlots[] {
    this.nextDecision(now);
    const { slots, nodeVisits } = this.#limits;
    const taken: DueSlots[] = [];
    let remaining = slots;
    const ready = this.#due.services.filter((id) => (this.#isolated.get(id) ?? now) <= now);
    const isolated = ready.find((id) => this.#isolated.has(id));
    const maxServices = Math.ceil(nodeVisits / (this.#index.nodes.all.size + 1));
    for (const service of isolated === undefined ? ready.slice(0, maxServices) : [isolated]) {
      if (remaining === 0) break;
      const keys = this.#due.takeFirst(service, remaining);
      remaining -= keys.length;
      taken.push({ service, keys, isComplete: this.#due.of(service).size === 0 });
    }
    return taken;
  }

  /** Requeues the slots of a failed pass, which may or may not have been committed. */
  requeue(taken: readonly DueSlots[]): void {
    for (const { service, keys } of taken) for (const key of keys) this.#due.set(service, key, true);
  }

  /** Gives a service its own passes until {@link rejoin}. They start at `time`, or when the service changes. */
  isolate(service: Id, time: number): void {
    this.#isolated.set(service, time);
  }

  rejoin(service: Id): void {
    this.#isolated.delete(service);
  }

  /** Records a slot's next timer and blocking reason after a committed pass. */
  track(slot: Slot): void {
    const { serviceId: service, key, due: time } = slot;
    const waitedFor = this.#unplaced.of(service).get(key);
    this.#unplaced.delete(service, key);
    if (slot.waitsFor !== "") this.#unplaced.set(service, key, slot.waitsFor);
    if (slot.waitsFor !== "" && slot.wanted.at(-1)?.status.cannotMove) this.#stuck.add(service);
    if (waitedFor !== undefined && (waitedFor !== slot.waitsFor || slot.tasks !== slot.stored))
      this.#retried.add(service);
    if (time === Number.POSITIVE_INFINITY) this.#timers.delete(service, key);
    else if (time !== this.#timers.of(service).get(key)?.time) {
      const timer = { time, service, key };
      this.#timers.set(service, key, timer);
      this.#byTime.push(timer);
    }
  }

  #fireTimers(now: number): void {
    for (let timer = this.#byTime.min; timer !== undefined; timer = this.#byTime.min) {
      const { time, service, key } = timer;
      const isCurrent = this.#timers.of(service).get(key) === timer;
      if (isCurrent && time > now) return;
      this.#byTime.pop();
      if (isCurrent && this.#timers.delete(service, key)) this.#due.set(service, key, true);
    }
  }

  #retryUnplaced(): void {
    const services = this.#changedNodes.size > 0 ? this.#unplaced.services : this.#retried;
    for (const service of services) {
      const waiting = this.#unplaced.of(service);
      const keys = this.#globalServices.has(service)
        ? [...this.#changedNodes].filter((node) => waiting.has(node))
        : sampleByReason(waiting, this.#limits.retries);
      for (const key of keys) this.#due.set(service, key, true);
    }
    this.#changedNodes.clear();
    this.#retried.clear();
  }

  /** Queues every service, including removed ones that still have templates. */
  queueAll(): void {
    const withTemplates = templateTable.list(this.#store).map(({ service }) => service);
    const known = [serviceTable, blockedTable].flatMap((table) => table.keys(this.#store).filter(isId));
    for (const id of new Set([...known, ...withTemplates])) this.#onService(id);
  }

  #onTask({ before, after }: TaskChange): void {
    const task = after ?? before;
    if (task === undefined) return;
    this.#due.set(task.service, slotKey(task), true);
    if (before?.status.state === "assigned" && after?.status.state !== "assigned") {
      for (const service of this.#stuck) this.#retried.add(service);
      this.#stuck.clear();
    }
    if (loadOf(before) === loadOf(after)) return;
    // Once a task has a replacement, it stops counting as a replica on its node; see ServiceSpread.
    for (const { node } of [task, ...(this.#index.slotsOf(task.service).get(slotKey(task)) ?? [])])
      if (node !== undefined) this.#changedNodes.add(node);
  }

  #onService(id: Id): void {
    if (this.#isolated.has(id)) this.isolate(id, 0);
    const spec = readableService(this.#store, id)?.spec;
    if (spec !== undefined && isGlobal(spec)) this.#globalServices.add(id);
    else this.#globalServices.delete(id);
    const wanted =
      spec !== undefined && isGlobal(spec)
        ? this.#index.nodes.all.keys()
        : Array.from({ length: spec?.Replicas ?? 0 }, (_, i) => i + 1);
    for (const key of [...wanted, ...this.#index.slotsOf(id).keys(), wholeService])
      this.#due.set(id, key, true);
  }

  #onNode(id: Id): void {
    this.#changedNodes.add(id);
    for (const task of taskTable.list(this.#store, `${id}/`))
      this.#due.set(task.service, slotKey(task), true);
    for (const service of this.#globalServices) this.#due.set(service, id, true);
  }
}

/** Returns up to `count` slots for each blocking reason. */
function sampleByReason(waiting: ReadonlyMap<SlotKey, string>, count: number): readonly SlotKey[] {
  const byReason = groupBy(waiting.keys(), (key) => waiting.get(key));
  return [...byReason.values()].flatMap((keys) => keys.slice(0, count));
}

/** Returns a key that changes only when a task starts or stops consuming node capacity. */
function loadOf(task: TaskRecord | undefined): string {
  if (task === undefined) return "";
  if (hasEnded(task)) return mayBeRunning(task) ? "unconfirmed" : "";
  return task.spec.desiredState;
}
