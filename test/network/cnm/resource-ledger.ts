import {
  type ResourceHandler,
  type ResourceObject,
  resourceRanks,
} from "../../../src/linux/reconciler/index.ts";
import { announcementType } from "../../../src/network/drivers/index.ts";

const ranks: Readonly<Record<string, number>> = {
  "dns-listener": resourceRanks.dnsListener,
  "host-ports": resourceRanks.listener,
  "engine-file": resourceRanks.name,
  "dns-view": resourceRanks.view,
  "dns-forward": resourceRanks.view,
  "dns-rules": resourceRanks.nameFilter,
  "dns-name": resourceRanks.name,
  [announcementType]: resourceRanks.name,
};

/** Tracks the in-process resources a controller holds, by wrapping or stubbing the real handlers. */
export class ResourceLedger {
  readonly #acquired = new Map<string, ResourceObject>();
  /** Called before each acquisition. If it throws, the acquisition fails. */
  onAcquire: (object: ResourceObject) => void = () => {};
  /** Called before each release. */
  onRelease: (object: ResourceObject) => void = () => {};

  get all(): readonly ResourceObject[] {
    return [...this.#acquired.values()];
  }

  /** Drops all objects, as if the process had died. */
  forget(): void {
    this.#acquired.clear();
  }

  /** Returns a tracking handler per resource type. Each delegates to its `real` counterpart, if any. */
  handlers(real: readonly ResourceHandler[]): readonly ResourceHandler[] {
    return Object.entries(ranks).map(([type, rank]) => {
      const inner = real.find((handler) => handler.type === type);
      return this.#handler(type, inner?.rank ?? rank, inner);
    });
  }

  #handler(type: string, rank: number, inner: ResourceHandler | undefined): ResourceHandler {
    const key = ({ id }: ResourceObject) => `${type} ${id}`;
    const handler: ResourceHandler = {
      type,
      rank,
      acquire: async (object) => {
        this.onAcquire(object);
        if (this.#acquired.has(key(object))) throw new Error(`${key(object)} is already acquired`);
        await inner?.acquire(object);
        this.#acquired.set(key(object), object);
      },
      release: async (object) => {
        this.onRelease(object);
        if (!this.#acquired.delete(key(object))) throw new Error(`${key(object)} is not acquired`);
        await inner?.release(object);
      },
    };
    if (type === "dns-listener") return handler;
    const change: NonNullable<ResourceHandler["change"]> = async (object, previous) => {
      this.onAcquire(object);
      await inner?.change?.(object, previous);
      this.#acquired.set(key(object), object);
    };
    return { ...handler, change };
  }
}
