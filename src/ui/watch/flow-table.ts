import type { Flow, FlowEnd } from "../../api/index.ts";
import type { Clock } from "../../core/index.ts";

/** The last report of a flow, with the figures of all its reports. */
export interface CountedFlow {
  readonly flow: Flow;
  readonly count: number;
  readonly bytesPerSecond: number;
}

interface Entry {
  readonly flow: Flow;
  readonly count: number;
  /** In ms of the monotonic clock. */
  readonly lastSeen: number;
  /** The bytes of the reports, each with its time. */
  readonly samples: readonly (readonly [at: number, bytes: number])[];
}

/** The rate of a flow is the mean of so many ms. */
const rateMs = 10_000;
/** The table has so many flows, and so many of one client. A scan of ports then hides nobody else's. */
const most = { all: 20_000, ofClient: 1000 } as const;

/** Sums up the flows that one node reports. Each node has its own table, so that a lying one fills no other's. */
export class FlowTable {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #began: number;
  /** By client, and then by server, port and verdict. */
  readonly #clients = new Map<string, Map<string, Entry>>();
  #size = 0;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
    this.#began = clock.monotonic();
  }

  /**
   * Takes a report. Its figures are either `news` since the report before, or the `total` that the node knows.
   * Returns false if the table has no room.
   */
  add(flow: Flow, figures: "news" | "total"): boolean {
    if (flow.Outdated) return true;
    const now = this.#clock.monotonic();
    // Strangers choose their addresses, so they count as one client.
    const client = flow.From.Kind === "external" ? "outside" : keyOf(flow.From);
    const key = `${keyOf(flow.To)} ${flow.Protocol} ${flow.Port} ${flow.Verdict}`;
    const entries = this.#clients.get(client) ?? new Map<string, Entry>();
    const known = entries.get(key);
    if (known === undefined && (entries.size >= most.ofClient || this.#size >= most.all)) return false;
    if (known === undefined) this.#size++;
    const { count = 0, samples = [] } = known ?? {};
    const sums: Pick<Entry, "count" | "samples"> =
      figures === "news"
        ? { count: count + flow.Count, samples: withSample(recent(samples, now), now, flow.Bytes ?? 0) }
        : { count: count === 0 ? flow.Count : count, samples };
    this.#clients.set(client, entries.set(key, { flow, lastSeen: now, ...sums }));
    return true;
  }

  /** Forgets the flows that nobody has reported since a time of the monotonic clock. */
  forgetBefore(time: number): void {
    for (const [client, entries] of this.#clients) {
      for (const [key, { lastSeen }] of entries) if (lastSeen < time && entries.delete(key)) this.#size--;
      if (entries.size === 0) this.#clients.delete(client);
    }
  }

  /** Forgets the bytes, and keeps the flows. */
  forgetRates(): void {
    for (const entries of this.#clients.values())
      for (const [key, entry] of entries) entries.set(key, { ...entry, samples: [] });
  }

  list(): readonly CountedFlow[] {
    const now = this.#clock.monotonic();
    const seconds = Math.max(1000, Math.min(rateMs, now - this.#began)) / 1000;
    return [...this.#clients.values()].flatMap((entries) =>
      Array.from(entries.values(), ({ flow, count, samples }) => ({
        flow,
        count,
        bytesPerSecond: Math.round(recent(samples, now).reduce((sum, [, bytes]) => sum + bytes, 0) / seconds),
      })),
    );
  }
}

function keyOf({ Kind, Name, Address }: FlowEnd): string {
  return `${Kind} ${Name} ${Address}`;
}

/** Reports that come together share a sample. So the list stays short, however many there are. */
function withSample(samples: Entry["samples"], now: number, bytes: number): Entry["samples"] {
  const [at = Number.NEGATIVE_INFINITY, before = 0] = samples.at(-1) ?? [];
  return now - at < rateMs / 20 ? samples.with(-1, [at, before + bytes]) : [...samples, [now, bytes]];
}

function recent(samples: Entry["samples"], now: number): Entry["samples"] {
  return samples.filter(([at]) => now - at < rateMs);
}
