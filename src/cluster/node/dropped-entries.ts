import { type Id, shortId } from "../../core/index.ts";
import type { NodeRecords } from "./node-records.ts";
import type { NodeLog } from "./problems.ts";

/** Counts the entries of gossip that this node does not believe. Logs each reason once for each node. */
export class DroppedEntries {
  /** How many entries were dropped since the daemon's start. */
  count = 0;
  readonly #records: NodeRecords;
  readonly #log: NodeLog;
  readonly #counted = new WeakSet<object>();
  readonly #logged = new Set<string>();

  constructor({ records, log }: { readonly records: NodeRecords; readonly log: NodeLog }) {
    this.#records = records;
    this.#log = log;
  }

  /** Notes an entry. With `entry`, later calls for the same entry do not count. */
  add(node: Id, why: string, entry: object = {}): void {
    if (this.#counted.has(entry)) return;
    this.#counted.add(entry);
    this.count++;
    // A hostile node can make up any number of names.
    const known = this.#records.node(node);
    const author = known === undefined ? "no node of the cluster" : `${known.hostname} (${shortId(node)})`;
    if (this.#logged.has(`${author} ${why}`)) return;
    this.#logged.add(`${author} ${why}`);
    this.#log.warn({ author }, `an entry of gossip about an endpoint does not count: ${why}`);
  }
}
