import { type Unsubscribe, WeftError } from "../../../src/core/index.ts";
import { DirStore, type Store, type StoreChange, type Transaction } from "../../../src/core/store/index.ts";
import type { DaemonLife } from "./daemon-life.ts";

/** The key prefix that daemons use in a host's store. */
export const diskDir = "disk/";

/** A store that can simulate a full disk. Writes and watches stop once the daemon is dead. */
export class DiskStore extends DirStore {
  readonly #life: DaemonLife;
  readonly #isFull: () => boolean;

  constructor(store: Store, life: DaemonLife, isFull: () => boolean) {
    super(store, diskDir);
    this.#life = life;
    this.#isFull = isFull;
  }

  override transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    return this.#life.ifAlive(async () => {
      if (this.#isFull()) throw new WeftError("DISK_FULL", "the disk is full");
      return super.transact(work);
    });
  }

  override watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    return super.watch(prefix, (change) => this.#life.isDead || listener(change));
  }
}
