import { type NodeRecord, type NodeStatus, nodeTable, statusOf, statusTables } from "../../cluster/index.ts";
import { deepEqual, Events, type Id, isId } from "../../core/index.ts";
import type { Store } from "../../store/index.ts";

/** A node, and how it is. */
export interface KnownNode {
  readonly node: NodeRecord;
  readonly status: NodeStatus;
}

/** The nodes of a manager's store with their statuses. A status follows from three records, and each placement needs all statuses. */
export class NodeIndex {
  /** Tells of each node that comes, goes or changes. Most writes of a heartbeat change nothing here. */
  readonly changes = new Events<Id>();
  readonly #store: Store;
  readonly #nodes = new Map<Id, KnownNode>();

  /** Reads all nodes. It follows them as long as the store is open. Throws STORE. */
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

  #read(id: Id): void {
    const node = nodeTable.get(this.#store, id);
    const known = node && { node, status: statusOf(this.#store, id) };
    if (deepEqual(known, this.#nodes.get(id))) return;
    if (known === undefined) this.#nodes.delete(id);
    else this.#nodes.set(id, known);
    this.changes.emit(id);
  }
}
