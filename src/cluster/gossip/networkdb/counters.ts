import { unprintable } from "../../../core/index.ts";
import type { GossipLog, Timers } from "../environment.ts";

/**
 * Reasons to refuse a received message or entry. `time-out-of-range`: the Lamport time is too far ahead. `invalid-name`:
 * the name of a network or table, or a key, has control characters.
 * `owner-not-attached`: the owner of the entry is not on the network. `too-many-refutations`: this node has corrected too
 * many wrong claims about itself within the last second.
 */
const refusals = [
  "malformed",
  "time-out-of-range",
  "unknown-node",
  "unknown-network",
  "unknown-table",
  "owner-not-attached",
  "owner-failed",
  "invalid-name",
  "too-long",
  "tables-full",
  "networks-full",
  "too-many-refutations",
] as const;

/** One of the {@link refusals}. */
export type Refusal = (typeof refusals)[number];

/** Counters since the database was created, for metrics and for operators. */
export interface NetworkDbCounters {
  /** Received events that changed the data of this node. */
  applied: number;
  /** Received events that were not newer than the known state. */
  stale: number;
  /** Received versions with the same Lamport time as a version of another owner. */
  ties: number;
  /** Corrections that this node sent after wrong claims about itself or its entries. */
  refuted: number;
  /** Messages and entries that were refused, by reason. */
  readonly refused: Record<Refusal, number>;
  packetsSent: number;
  /** Bytes sent in packets. */
  bytesSent: number;
  /** Bytes sent in bulk syncs, both requests and answers. */
  syncBytesSent: number;
  /** Packets that the membership layer refused as too long, and messages that could not be sent over TCP. */
  sendFailures: number;
  /** Messages that were dropped from a full queue. Later bulk syncs deliver their content. */
  queueOverflows: number;
  /** Bulk syncs that this node requested. */
  bulkSyncs: number;
  bulkSyncFailures: number;
}

/** Refusals that also occur in normal operation, because events can overtake each other. They are not logged. */
const expectedRefusals: ReadonlySet<Refusal> = new Set<Refusal>([
  "unknown-node",
  "unknown-network",
  "owner-not-attached",
  "owner-failed",
]);
/** Shortest time between two log messages with the same reason, in ms. */
const minWarnInterval = 10_000;

/** Counts events, and logs refusals at most once every ten seconds for each reason. */
export class Counters implements NetworkDbCounters {
  applied = 0;
  stale = 0;
  ties = 0;
  refuted = 0;
  packetsSent = 0;
  bytesSent = 0;
  syncBytesSent = 0;
  sendFailures = 0;
  queueOverflows = 0;
  bulkSyncs = 0;
  bulkSyncFailures = 0;
  readonly refused = Object.fromEntries(refusals.map((reason) => [reason, 0])) as Record<Refusal, number>; // built from every reason
  readonly #log: GossipLog;
  readonly #timers: Timers;
  readonly #warned = new Map<Refusal, number>();

  constructor(log: GossipLog, timers: Timers) {
    this.#log = log;
    this.#timers = timers;
  }

  /** Counts a refusal. Logs it unless the reason is expected or was logged recently. */
  refuse(reason: Refusal, details: Readonly<Record<string, string | number>>): void {
    this.refused[reason]++;
    if (expectedRefusals.has(reason)) return;
    const now = this.#timers.monotonic();
    const last = this.#warned.get(reason);
    if (last !== undefined && now - last < minWarnInterval) return;
    this.#warned.set(reason, now);
    this.#log.warn("network database: dropped a message", {
      reason,
      ...Object.fromEntries(Object.entries(details).filter(([, value]) => isLoggable(value))),
      refused: this.refused[reason],
    });
  }

  /** Returns a copy, which later events do not change. */
  snapshot(): Readonly<NetworkDbCounters> {
    return { ...this, refused: { ...this.refused } };
  }
}

/** Whether a detail of a refused message may be logged. Names that other nodes invent can be long or control a terminal. */
function isLoggable(value: string | number): boolean {
  return typeof value === "number" || (value.length <= 255 && !unprintable.test(value));
}
