import type { Flow, FlowEnd } from "../../../api/index.ts";
import type { Clock } from "../../../core/index.ts";

/** A flow's latest report, with counters aggregated over all its reports. */
export interface CountedFlow {
  readonly flow: Flow;
  readonly count: number;
  readonly bytesPerSecond: number;
}

interface Entry {
  readonly flow: Flow;
  readonly count: number;
  /** Monotonic time in ms. */
  readonly lastSeen: number;
  /** Timestamped byte counts for computing the rate. */
  readonly samples: readonly (readonly [at: number, bytes: number])[];
}

/** Sliding window over which flow rates are averaged. */
const rateWindowMs = 10_000;
/** Total and per-client flow limits. The latter keeps a port scan from crowding out other flows. */
const maxFlows = { all: 20_000, perClient: 1000 } as const;

/** Aggregates one node's flows. Tables are per node, so a malicious node can only fill its own. */
export class FlowTable {
  readonly #clock: Pick<Clock, "monotonic">;
  /** When the rate samples began, in monotonic ms. */
  #startedAt: number;
  /** Keyed by client, then by server, port and verdict. */
  readonly #clients = new Map<string, Map<string, Entry>>();
  #size = 0;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
    this.#startedAt = clock.monotonic();
  }

  /** Adds a flow report whose counters are deltas or totals. Returns false if the table is full. */
  add(flow: Flow, mode: "delta" | "total"): boolean {
    if (flow.Outdated) return true;
    const now = this.#clock.monotonic();
    // External hosts can spoof their addresses, so they all count as one client.
    const client = flow.From.Kind === "external" ? "outside" : keyOf(flow.From);
    const key = `${keyOf(flow.To)} ${flow.Protocol} ${flow.Port} ${flow.Verdict}`;
    const entries = this.#clients.get(client) ?? new Map<string, Entry>();
    const known = entries.get(key);
    if (known === undefined && (entries.size >= maxFlows.perClient || this.#size >= maxFlows.all))
      return false;
    if (known === undefined) this.#size++;
    const { count = 0, samples = [] } = known ?? {};
    const sums: Pick<Entry, "count" | "samples"> =
      mode === "delta"
        ? { count: count + flow.Count, samples: withSample(recent(samples, now), now, flow.Bytes ?? 0) }
        : { count: count === 0 ? flow.Count : count, samples };
    this.#clients.set(client, entries.set(key, { flow, lastSeen: now, ...sums }));
    return true;
  }

  /** Evicts flows last seen before `time` (monotonic ms). */
  evictBefore(time: number): void {
    for (const [client, entries] of this.#clients) {
      for (const [key, { lastSeen }] of entries) if (lastSeen < time && entries.delete(key)) this.#size--;
      if (entries.size === 0) this.#clients.delete(client);
    }
  }

  /** Clears the rate samples but keeps the flows. */
  resetRates(): void {
    this.#startedAt = this.#clock.monotonic();
    for (const entries of this.#clients.values())
      for (const [key, entry] of entries) entries.set(key, { ...entry, samples: [] });
  }

  list(): readonly (CountedFlow & Pick<Entry, "lastSeen">)[] {
    const now = this.#clock.monotonic();
    const seconds = Math.max(1000, Math.min(rateWindowMs, now - this.#startedAt)) / 1000;
    return [...this.#clients.values()].flatMap((entries) =>
      Array.from(entries.values(), ({ samples, ...entry }) => ({
        ...entry,
        bytesPerSecond: Math.round(recent(samples, now).reduce((sum, [, bytes]) => sum + bytes, 0) / seconds),
      })),
    );
  }
}

function keyOf({ Kind, Name, Address }: FlowEnd): string {
  return `${Kind} ${Name} ${Address}`;
}

/** Merges reports that arrive close together into one sample, to bound the list's length. */
function withSample(samples: Entry["samples"], now: number, bytes: number): Entry["samples"] {
  const [at = Number.NEGATIVE_INFINITY, before = 0] = samples.at(-1) ?? [];
  return now - at < rateWindowMs / 20 ? samples.with(-1, [at, before + bytes]) : [...samples, [now, bytes]];
}

function recent(samples: Entry["samples"], now: number): Entry["samples"] {
  return samples.filter(([at]) => now - at < rateWindowMs);
}
