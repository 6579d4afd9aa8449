import { type Clock, type Id, shortId } from "../../core/index.ts";
import type { NodeLog } from "./node-log.ts";
import type { NodeRecords } from "./node-records.ts";

/** How long gossip and the records may disagree about an honest node, in ms. */
const lateMs = 4000;

/** Counts the entries of gossip that this node does not believe. Logs each reason once for each node. */
export class DroppedEntries {
  /** How many entries were dropped since the daemon's start. */
  count = 0;
  readonly #records: NodeRecords;
  readonly #log: NodeLog;
  readonly #clock: Clock;
  /** When each contradicted entry counts, in ms of the monotonic clock. Infinity after it has. */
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

  /** Notes an entry that the records contradict. It counts once, if it is still there after a while: an honest node's entry is only late. */
  addContradicted(node: Id, why: string, entry: object): void {
    const now = this.#clock.monotonic();
    const due = this.#due.get(entry) ?? now + lateMs;
    this.#due.set(entry, now < due ? due : Number.POSITIVE_INFINITY);
    if (now >= due) this.add(node, why);
  }

  /** Notes an entry that does not count. */
  add(node: Id, why: string): void {
    this.count++;
    // A hostile node can make up any number of names.
    const known = this.#records.node(node);
    const author = known === undefined ? "no node of the cluster" : `${known.hostname} (${shortId(node)})`;
    if (this.#logged.has(`${author} ${why}`)) return;
    this.#logged.add(`${author} ${why}`);
    this.#log.warn({ author }, `an entry of gossip about an endpoint does not count: ${why}`);
  }
}
