import { Events, groupBy, type Job, Jobs, messageOf, unlessAborted, within } from "../../core/index.ts";
import { emptyFabric, type Fabric } from "../fabric.ts";
import { askDaemon, type UiParts } from "./ask-daemon.ts";
import { itemsOf, nodeName } from "./items.ts";
import { NodeReports } from "./node-reports.ts";
import { problemsOf } from "./problems.ts";
import { type Records, readRecords } from "./records.ts";
import { trafficOf } from "./traffic.ts";

/** In ms: the pause between two readings without an event, after an event, and after a failure; and the longest wait for an answer. */
const recordsMs = { usual: 5000, least: 200, failed: 1000, answer: 15_000 } as const;
/** The rates of the flows change without an event. In ms. */
const snapshotEveryMs = 1000;

/** A failing job shows on the map, so it needs no log. */
const log = { info: () => {}, warn: () => {} };

/** Follows a daemon by its API, also through its restarts. It only reads. */
export class FabricWatch {
  readonly #parts: UiParts;
  readonly #jobs: Jobs;
  readonly #reading: Job;
  readonly #changes = new Events<void>();
  #reports: NodeReports | undefined;

  /** Watches until `signal` fires. */
  constructor(parts: UiParts, signal: AbortSignal) {
    this.#parts = parts;
    this.#jobs = new Jobs({ ...parts, log }).group(signal);
    this.#reading = this.#jobs.add("records");
    signal.addEventListener("abort", () => this.#reports?.close());
    void this.#reading.repeat({ pauseMs: recordsMs.usual, longestPauseMs: recordsMs.failed }, async () => {
      await this.#read();
      this.#reading.succeed();
      this.#changes.emit();
      await parts.clock.sleep(recordsMs.least, signal);
    });
  }

  /** Returns what is known now. */
  snapshot(): Fabric {
    const outage = this.#reading.failure === undefined ? "" : messageOf(this.#reading.failure);
    const reports = this.#reports;
    if (reports === undefined) return { ...emptyFabric, outage };
    const { records } = reports;
    const { containers, flows, pings, checks, events } = reports.latest;
    const { items, traffic, gaps } = trafficOf(
      flows.list(),
      itemsOf(records, containers),
      records.scope !== "node",
    );
    const policies = groupBy(
      records.policies.filter(({ HasNetwork }) => HasNetwork),
      ({ Spec }) => Spec.network,
    );
    return {
      host: records.info.Name,
      items,
      traffic,
      problems: problemsOf(records, pings, checks, containers),
      pings,
      events: events.toSorted((a, b) => Date.parse(b.Time) - Date.parse(a.Time)),
      policies: Array.from(policies, ([network, all]) => ({ network, names: all.map(({ Name }) => Name) })),
      gaps: outage === "" ? [...reports.gaps(), ...gaps] : [],
      outage,
    };
  }

  /** Resolves when each request has been answered once, or has failed. Rejects when the watch ends. */
  async untilComplete(): Promise<void> {
    while (this.#reading.failure === undefined && this.#reports?.isComplete !== true)
      await this.untilChanged();
  }

  /** Resolves when the snapshot may have changed. Rejects when the watch ends. */
  async untilChanged(): Promise<void> {
    let unsubscribe = () => {};
    const changed = new Promise<void>((resolve) => {
      unsubscribe = this.#changes.subscribe(resolve);
    });
    await unlessAborted(this.#jobs.signal, within(this.#parts.clock, snapshotEveryMs, changed)).finally(
      unsubscribe,
    );
  }

  async #read(): Promise<void> {
    const { signal } = this.#jobs;
    const records = await askDaemon(this.#parts, { withinMs: recordsMs.answer, signal }, readRecords);
    signal.throwIfAborted();
    const before = this.#reports;
    if (before !== undefined && sessionOf(before.records) === sessionOf(records)) {
      before.records = records;
      return;
    }
    before?.close();
    this.#reports = new NodeReports(this.#parts, this.#jobs, {
      records,
      earlier: before?.latest,
      onChange: () => this.#changes.emit(),
      onEvent: () => this.#reading.wake(),
    });
  }
}

/** A daemon decides at the start of a stream which nodes it covers, and what they are called. So the streams begin anew when one of these changes. */
function sessionOf({ scope, info, nodes }: Records): string {
  return [scope, info.Name, info.StartedAt, ...nodes.map(nodeName)].join(" ");
}
