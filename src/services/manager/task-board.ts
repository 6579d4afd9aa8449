import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../store/index.ts";
import {
  type ServiceRecord,
  type SlotKey,
  serviceTable,
  type TaskRecord,
  type UpdateProgress,
} from "../records.ts";
import type { Binding } from "../storage.ts";
import { ClusterView, type OrchestratorFacts } from "./cluster-view.ts";
import { ServiceSlot, Slot } from "./slot.ts";
import type { TaskIndex } from "./task-index.ts";

/** The slots of one service about which the manager has to decide. */
export interface DueSlots {
  readonly service: Id;
  readonly keys: readonly SlotKey[];
  /** Whether no other slot of the service waits for a decision. */
  readonly isComplete: boolean;
}

/** The slots about which the manager decides, and what it has changed. It changes neither the records nor the index. */
export class TaskBoard extends ClusterView {
  /** The updates that end, by the ids of their services. */
  readonly endedUpdates = new Map<Id, UpdateProgress>();
  /** The volume bindings that this decision creates. */
  readonly bindings: Binding[] = [];
  /** The services that have all their due slots on this board. */
  readonly completeServices: ServiceRecord[] = [];
  readonly #slots = new Map<Id, Map<SlotKey, Slot>>();
  readonly #all: Slot[] = [];

  /** `index` has to match `reader`. */
  constructor(reader: StoreReader, index: TaskIndex, due: readonly DueSlots[], facts: OrchestratorFacts) {
    super(reader, index, facts);
    for (const { service: id, keys, isComplete } of due) {
      const [service, stored] = [serviceTable.get(reader, id), index.slotsOf(id)];
      const slotAt = (key: SlotKey) =>
        service
          ? new ServiceSlot(this, service, key, stored.get(key) ?? [])
          : new Slot(this, id, key, stored.get(key) ?? []);
      this.#slots.set(id, new Map(keys.map((key) => [key, slotAt(key)])));
      this.#all.push(...(this.#slots.get(id)?.values() ?? []));
      if (service !== undefined && isComplete) this.completeServices.push(service);
    }
  }

  /** The ids of the services on this board. */
  get services(): readonly Id[] {
    return [...this.#slots.keys()];
  }

  /** The slots that were due, and those that have changed. */
  get slots(): readonly Slot[] {
    return this.#all;
  }

  /** Those of {@link slots} whose services exist. */
  get serviceSlots(): readonly ServiceSlot[] {
    return this.slots.filter((slot) => slot instanceof ServiceSlot);
  }

  /** Returns a slot of a service. It gets onto this board if it is not there yet. */
  slot(service: ServiceRecord, key: SlotKey): ServiceSlot {
    const slots = this.#slots.get(service.id) ?? new Map<SlotKey, Slot>();
    const known = slots.get(key);
    if (known instanceof ServiceSlot) return known;
    const slot = new ServiceSlot(this, service, key, this.index.slotsOf(service.id).get(key) ?? []);
    this.#slots.set(service.id, slots.set(key, slot));
    this.#all.push(slot);
    return slot;
  }

  /** Returns the tasks of each slot of a service as they are now, also of the slots that are not on this board. */
  tasksBySlot(service: Id): readonly (readonly TaskRecord[])[] {
    const own = this.#slots.get(service) ?? new Map<SlotKey, Slot>();
    const all = Array.from(own.values(), ({ tasks }) => tasks);
    for (const [key, tasks] of this.index.slotsOf(service)) if (!own.has(key)) all.push(tasks);
    return all;
  }

  /** Ends a service's update. With the state `rolling-back`, the service gets its former configuration. */
  endUpdate(service: ServiceRecord, update: UpdateProgress): void {
    this.endedUpdates.set(service.id, { ...update, changed: this.now });
  }
}
