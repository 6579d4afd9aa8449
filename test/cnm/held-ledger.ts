import { announcementType } from "../../src/drivers/index.ts";
import { type HeldHandler, type HeldObject, heldRanks } from "../../src/reconciler/index.ts";

const ranks: Readonly<Record<string, number>> = {
  "dns-listener": heldRanks.listener,
  "host-ports": heldRanks.listener,
  "dns-redirect": heldRanks.view,
  "engine-file": heldRanks.name,
  "dns-view": heldRanks.view,
  "dns-forward": heldRanks.view,
  "dns-rules": heldRanks.nameFilter,
  "dns-name": heldRanks.name,
  [announcementType]: heldRanks.name,
};

/** Records which objects a controller holds. It wraps the real handlers, or replaces them. */
export class HeldLedger {
  readonly #held = new Map<string, HeldObject>();
  /** Called before each acquisition. If it throws, the acquisition fails. */
  onAcquire: (object: HeldObject) => void = () => {};

  /** The objects that are held now. */
  get all(): readonly HeldObject[] {
    return [...this.#held.values()];
  }

  /** Drops all objects, as when the process that held them dies. */
  forget(): void {
    this.#held.clear();
  }

  /** Returns handlers that record the held objects and then call the matching handler of `real`, if any. */
  handlers(real: readonly HeldHandler[]): readonly HeldHandler[] {
    return Object.entries(ranks).map(([type, rank]) => {
      const inner = real.find((handler) => handler.type === type);
      return this.#handler(type, inner?.rank ?? rank, inner);
    });
  }

  #handler(type: string, rank: number, inner: HeldHandler | undefined): HeldHandler {
    const key = ({ id }: HeldObject) => `${type} ${id}`;
    const handler: HeldHandler = {
      type,
      rank,
      acquire: async (object) => {
        this.onAcquire(object);
        if (this.#held.has(key(object))) throw new Error(`${key(object)} is held already`);
        await inner?.acquire(object);
        this.#held.set(key(object), object);
      },
      release: async (object) => {
        if (!this.#held.delete(key(object))) throw new Error(`${key(object)} is not held`);
        await inner?.release(object);
      },
    };
    if (type === "dns-listener") return handler;
    const change: NonNullable<HeldHandler["change"]> = async (object, former) => {
      this.onAcquire(object);
      await inner?.change?.(object, former);
      this.#held.set(key(object), object);
    };
    return { ...handler, change };
  }
}
