import { type Clock, type Id, shortId } from "../../core/index.ts";
import type { NodeLog } from "../node-log.ts";
import type { NodeRecords } from "../records/node-records.ts";

/** How long gossip and manager records may legitimately disagree due to propagation delay. */
const graceMs = 4000;

/** Counts rejected gossip entries and logs each reason once per node. */
export class DroppedEntries {
  /** Entries dropped since the daemon started. */
  count = 0;
  readonly #records: NodeRecords;
  readonly #log: NodeLog;
  readonly #clock: Clock;
  /** When each conflicting entry will be counted, in monotonic ms. Infinity once counted. */
  readonly #due = new WeakMap<object, number>();
  readonly #logged = new Set<string>();

  constructor({
    records,
    log,
    clock,
  }: { readonly records: NodeRecords; readonly log: NodeLog; readonly clock: Clock }) {
    this.#records = records;
    this.#log = log;
    this.#clock = clock;
  }

  /** Counts a gossip entry as dropped if it still contradicts the managers' records after `graceMs`. */
  addConflict(node: Id, why: string, entry: object): void {
    const now = this.#clock.monotonic();
    const due = this.#due.get(entry) ?? now + graceMs;
    this.#due.set(entry, now < due ? due : Number.POSITIVE_INFINITY);
    if (now >= due) this.add(node, why);
  }

  add(node: Id, why: string): void {
    this.count++;
    const known = this.#records.node(node);
    const author = known === undefined ? "unknown node" : `${known.hostname} (${shortId(node)})`;
    if (this.#logged.has(`${author} ${why}`)) return;
    this.#logged.add(`${author} ${why}`);
    this.#log.warn({ author }, `ignoring endpoint gossip entry: ${why}`);
  }
}
