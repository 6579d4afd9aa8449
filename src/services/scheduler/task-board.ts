import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { latestRebalance, type Rebalance } from "../model/rebalance.ts";
import {
  type ServiceRecord,
  type SlotKey,
  serviceTable,
  type TaskRecord,
  type UpdateProgress,
} from "../model/records.ts";
import { ClusterView, type OrchestratorInput } from "./cluster-view.ts";
import { ServiceSlot, Slot } from "./slot.ts";
import type { TaskIndex } from "./task-index.ts";

/** A batch of one service's slots that need reconciling. */
export interface DueSlots {
  readonly service: Id;
  readonly keys: readonly SlotKey[];
  /** Whether the service has no other slots queued. */
  readonly isComplete: boolean;
}

/** The working set of one orchestration pass. Changes are buffered here until the pass commits. */
export class TaskBoard extends ClusterView {
  /** Rolling updates that end in this pass, by service ID. */
  readonly endedUpdates = new Map<Id, UpdateProgress>();
  /** One-off jobs that are due for removal. */
  readonly expired: ServiceRecord[] = [];
  /** Scheduled jobs whose state changes in this pass, as they are afterward. */
  readonly scheduled: ServiceRecord[] = [];
  /** Services with no work left in the queue after this pass, so their rolling updates can advance. */
  readonly completeServices: ServiceRecord[] = [];
  /** The latest rebalance, including this pass's changes. */
  rebalance: Rebalance = latestRebalance(this.reader);
  readonly #slots = new Map<Id, Map<SlotKey, Slot>>();
  readonly #all: Slot[] = [];

  /** `index` must be consistent with `reader`. */
  constructor(reader: StoreReader, index: TaskIndex, due: readonly DueSlots[], facts: OrchestratorInput) {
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

  get services(): readonly Id[] {
    return [...this.#slots.keys()];
  }

  /** The dequeued slots, plus any added during the pass. */
  get slots(): readonly Slot[] {
    return this.#all;
  }

  /** The {@link slots} whose service still exists. */
  get serviceSlots(): readonly ServiceSlot[] {
    return this.slots.filter((slot) => slot instanceof ServiceSlot);
  }

  /** Returns a service's slot, adding it to the board if necessary. */
  slot(service: ServiceRecord, key: SlotKey): ServiceSlot {
    const slots = this.#slots.get(service.id) ?? new Map<SlotKey, Slot>();
    const known = slots.get(key);
    if (known instanceof ServiceSlot) return known;
    const slot = new ServiceSlot(this, service, key, this.index.slotsOf(service.id).get(key) ?? []);
    this.#slots.set(service.id, slots.set(key, slot));
    this.#all.push(slot);
    return slot;
  }

  /** Returns a service's current tasks by slot, including slots outside this pass. */
  tasksBySlot(service: Id): readonly (readonly TaskRecord[])[] {
    const own = this.#slots.get(service) ?? new Map<SlotKey, Slot>();
    const all = Array.from(own.values(), ({ tasks }) => tasks);
    for (const [key, tasks] of this.index.slotsOf(service)) if (!own.has(key)) all.push(tasks);
    return all;
  }

  /** Ends a rolling update. The state `rolling-back` restores the service's previous spec. */
  endUpdate(service: ServiceRecord, update: UpdateProgress): void {
    this.endedUpdates.set(service.id, { ...update, changed: this.now });
  }
}
