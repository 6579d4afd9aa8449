import { fabricTable } from "../../cluster/index.ts";
import { Heap, type Id, isId, type Unsubscribe } from "../../core/index.ts";
import type { Store } from "../../store/index.ts";
import {
  hasEnded,
  mayBeRunning,
  type SlotKey,
  serviceTable,
  slotKey,
  type TaskRecord,
  taskTable,
  templateTable,
} from "../records.ts";
import { bindingTable, claimTable } from "../storage.ts";
import { heartbeatTimeoutIn } from "./cluster-view.ts";
import type { Slot } from "./slot.ts";
import { SlotMap } from "./slot-map.ts";
import type { DueSlots } from "./task-board.ts";
import type { TaskChange, TaskIndex } from "./task-index.ts";
import { wholeService } from "./update.ts";

/** The limits of one decision. */
export interface Slice {
  readonly slots: number;
  /** A service's placement looks at each node. So many looks may one decision have. */
  readonly looksAtNodes: number;
  /** How many of the tasks that wait for the same thing get another try at once. If that changes one, the next ones follow. */
  readonly retries: number;
}

/** Such a decision takes about 25 ms. */
export const usualSlice: Slice = { slots: 250, looksAtNodes: 20_000, retries: 50 };

/** A time at which a decision about a slot is due, in ms since 1970. */
interface Alarm {
  readonly time: number;
  readonly service: Id;
  readonly key: SlotKey;
}

/**
 * Knows the slots about which the orchestrator has to decide, because something has happened since its last decision about them:
 *
 * - A task's change concerns its slot.
 * - A service's change concerns its slots.
 * - A node's change concerns the slots of its tasks, and its slot in each service of mode `global`.
 * - A change of a node, of the nodes' load, or of where volumes are and who shares them concerns the tasks that no node could take.
 * - A time has come that the last decision has named. These times depend on the heartbeat timeout, so its change concerns all slots.
 *
 * A new agenda has all slots due, so the store need not keep the agenda.
 */
export class Agenda {
  readonly #store: Store;
  readonly #index: TaskIndex;
  readonly #slice: Slice;
  readonly #stops: readonly Unsubscribe[];
  /** The slots that are due, in the order in which that has happened. */
  readonly #due = new SlotMap<true>();
  /** The alarm of each slot. The heap also has the alarms that later ones have replaced. */
  readonly #alarms = new SlotMap<Alarm>();
  readonly #byTime = new Heap<Alarm>((a, b) => a.time - b.time);
  /** The slots with a task that no node could take; see Slot.waitsFor. Those of mode `global` each wait for another node. */
  readonly #unplaced = new SlotMap<string>();
  /** The nodes whose load or whose records have changed since the last decision. */
  readonly #changedNodes = new Set<Id>();
  /** The services in which a further try has changed a task. */
  readonly #retried = new Set<Id>();
  readonly #globalServices = new Set<Id>();

  /** Follows the store until {@link close}. */
  constructor(store: Store, index: TaskIndex, slice: Slice) {
    this.#store = store;
    this.#index = index;
    this.#slice = slice;
    this.#onAll();
    let timeout = heartbeatTimeoutIn(store);
    this.#stops = [
      index.changes.subscribe((change) => this.#onTask(change)),
      index.nodes.changes.subscribe((id) => this.#onNode(id)),
      serviceTable.watch(store, (keys) => {
        for (const id of keys.filter(isId)) this.#onService(id);
      }),
      ...[serviceTable, bindingTable, claimTable].map((table) =>
        table.watch(store, () => {
          for (const service of this.#unplaced.services) this.#retried.add(service);
        }),
      ),
      fabricTable.watch(store, () => {
        if (heartbeatTimeoutIn(store) !== timeout) this.#onAll();
        timeout = heartbeatTimeoutIn(store);
      }),
    ];
  }

  close(): void {
    for (const stop of this.#stops) stop();
  }

  /** Returns when the next decision is due, in ms since 1970: `now` or earlier if one is due already, and Infinity if none is planned. */
  nextDecision(now: number): number {
    this.#ringAlarms(now);
    this.#retryUnplaced();
    return this.#due.services.length > 0 ? now : (this.#byTime.least?.time ?? Number.POSITIVE_INFINITY);
  }

  /** Returns a slice of the slots that are due, and forgets them. It does not read the store, so a transaction may call it. */
  take(now: number): readonly DueSlots[] {
    this.nextDecision(now);
    const { slots, looksAtNodes } = this.#slice;
    const taken: DueSlots[] = [];
    let room = slots;
    for (const service of this.#due.services.slice(
      0,
      Math.ceil(looksAtNodes / (this.#index.nodes.all.size + 1)),
    )) {
      if (room === 0) break;
      const keys = this.#due.takeFirst(service, room);
      room -= keys.length;
      taken.push({ service, keys, isComplete: this.#due.of(service).size === 0 });
    }
    return taken;
  }

  /** Takes back the slots of a decision that has failed. It may have been written all the same. */
  putBack(taken: readonly DueSlots[]): void {
    for (const { service, keys } of taken) for (const key of keys) this.#due.set(service, key, true);
  }

  /** Notes what a written decision about a slot waits for. */
  note(slot: Slot): void {
    const { serviceId: service, key, due: time } = slot;
    const waitedFor = this.#unplaced.of(service).get(key);
    this.#unplaced.delete(service, key);
    if (slot.waitsFor !== "") this.#unplaced.set(service, key, slot.waitsFor);
    if (waitedFor !== undefined && (waitedFor !== slot.waitsFor || slot.tasks !== slot.stored))
      this.#retried.add(service);
    if (time === Number.POSITIVE_INFINITY) this.#alarms.delete(service, key);
    else if (time !== this.#alarms.of(service).get(key)?.time) {
      const alarm = { time, service, key };
      this.#alarms.set(service, key, alarm);
      this.#byTime.push(alarm);
    }
  }

  #ringAlarms(now: number): void {
    for (let alarm = this.#byTime.least; alarm !== undefined; alarm = this.#byTime.least) {
      const { time, service, key } = alarm;
      const counts = this.#alarms.of(service).get(key) === alarm;
      if (counts && time > now) return;
      this.#byTime.pop();
      if (counts && this.#alarms.delete(service, key)) this.#due.set(service, key, true);
    }
  }

  #retryUnplaced(): void {
    const services = this.#changedNodes.size > 0 ? this.#unplaced.services : this.#retried;
    for (const service of services) {
      const waiting = this.#unplaced.of(service);
      const keys = this.#globalServices.has(service)
        ? [...this.#changedNodes].filter((node) => waiting.has(node))
        : someOfEach(waiting, this.#slice.retries);
      for (const key of keys) this.#due.set(service, key, true);
    }
    this.#changedNodes.clear();
    this.#retried.clear();
  }

  /** Templates may be all that is left of a service. */
  #onAll(): void {
    const ofTemplates = templateTable.list(this.#store).map(({ service }) => service);
    for (const id of new Set([
      ...serviceTable.list(this.#store).map((service) => service.id),
      ...ofTemplates,
    ]))
      this.#onService(id);
  }

  #onTask({ before, after }: TaskChange): void {
    const task = after ?? before;
    if (task === undefined) return;
    this.#due.set(task.service, slotKey(task), true);
    if (loadOf(before) === loadOf(after)) return;
    // A new task also ends the count of its predecessors; see ServiceSpread.
    for (const { node } of [task, ...(this.#index.slotsOf(task.service).get(slotKey(task)) ?? [])])
      if (node !== undefined) this.#changedNodes.add(node);
  }

  #onService(id: Id): void {
    const spec = serviceTable.get(this.#store, id)?.spec;
    if (spec?.Mode === "global") this.#globalServices.add(id);
    else this.#globalServices.delete(id);
    const wanted =
      spec?.Mode === "global"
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

/** Returns up to `count` of the slots that wait for each thing. */
function someOfEach(waiting: ReadonlyMap<SlotKey, string>, count: number): readonly SlotKey[] {
  const chosen = new Map<string, SlotKey[]>();
  for (const [key, what] of waiting) {
    const keys = chosen.get(what) ?? [];
    if (keys.length < count) chosen.set(what, [...keys, key]);
  }
  return [...chosen.values()].flat();
}

/** Returns a text that changes when a task begins or ends to take room. Most reports leave it as it is. */
function loadOf(task: TaskRecord | undefined): string {
  if (task === undefined) return "";
  if (hasEnded(task)) return mayBeRunning(task) ? "unconfirmed" : "";
  return task.spec.desiredState;
}
