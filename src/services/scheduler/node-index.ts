import {
  type NodeRecord,
  type NodeStatus,
  nodeTable,
  pausesDeploys,
  statusOf,
  statusTables,
} from "../../cluster/index.ts";
import { deepEqual, Events, type Id, isId } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";

export interface KnownNode {
  readonly node: NodeRecord;
  readonly status: NodeStatus;
}

/** Caches node statuses, since each is derived from three records and placement needs them all. */
export class NodeIndex {
  /** Emits when a node is added, removed or changed. Most heartbeat writes don't trigger it. */
  readonly changes = new Events<Id>();
  readonly #store: Store;
  readonly #nodes = new Map<Id, KnownNode>();
  readonly #incompatible = new Set<Id>();

  /** Loads all nodes and watches them for as long as the store is open. Throws STORE. */
  constructor(store: Store) {
    this.#store = store;
    for (const { id } of nodeTable.list(store)) this.#read(id);
    for (const table of [nodeTable, ...statusTables])
      table.watch(store, (keys) => {
        for (const id of keys.filter(isId)) this.#read(id);
      });
  }

  get all(): ReadonlyMap<Id, KnownNode> {
    return this.#nodes;
  }

  /** Whether deploys are paused, because a live node has another protocol version. */
  get isPaused(): boolean {
    return this.#incompatible.size > 0;
  }

  #read(id: Id): void {
    if (pausesDeploys(this.#store, id)) this.#incompatible.add(id);
    else this.#incompatible.delete(id);
    const node = nodeTable.get(this.#store, id);
    const known = node && { node, status: statusOf(this.#store, id) };
    if (deepEqual(known, this.#nodes.get(id))) return;
    if (known === undefined) this.#nodes.delete(id);
    else this.#nodes.set(id, known);
    this.changes.emit(id);
  }
}
