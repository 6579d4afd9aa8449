import type { Id } from "../../core/index.ts";
import type { SlotKey } from "../model/records.ts";

const noSlots: ReadonlyMap<SlotKey, never> = new Map<SlotKey, never>();

/** A map keyed by service and slot that preserves insertion order. */
export class SlotMap<T> {
  readonly #services = new Map<Id, Map<SlotKey, T>>();

  /** IDs of the services that have at least one entry. */
  get services(): readonly Id[] {
    return [...this.#services.keys()];
  }

  of(service: Id): ReadonlyMap<SlotKey, T> {
    return this.#services.get(service) ?? noSlots;
  }

  set(service: Id, key: SlotKey, value: T): void {
    const slots = this.#services.get(service) ?? new Map<SlotKey, T>();
    this.#services.set(service, slots.set(key, value));
  }

  /** Returns false if the slot had no value. */
  delete(service: Id, key: SlotKey): boolean {
    const slots = this.#services.get(service);
    if (slots?.delete(key) !== true) return false;
    if (slots.size === 0) this.#services.delete(service);
    return true;
  }

  /** Removes and returns up to `count` slots, then moves the service to the back for fairness. */
  takeFirst(service: Id, count: number): readonly SlotKey[] {
    const keys: SlotKey[] = [];
    for (const key of this.of(service).keys()) if (keys.push(key) >= count) break;
    for (const key of keys) this.delete(service, key);
    const rest = this.#services.get(service);
    if (rest !== undefined && this.#services.delete(service)) this.#services.set(service, rest);
    return keys;
  }
}
