import { Events, groupBy, type Job, Jobs, messageOf, unlessAborted, within } from "../../../core/index.ts";
import { emptySnapshot, type Snapshot } from "../snapshot.ts";
import { callDaemon, type UiDeps } from "./call-daemon.ts";
import { withFailures } from "./failures.ts";
import { itemsOf, nodeName } from "./items.ts";
import { NodeReports } from "./node-reports.ts";
import { problemsOf } from "./problems.ts";
import { type DaemonRecords, readRecords } from "./records.ts";
import { trafficOf } from "./traffic.ts";

/** Polling intervals (idle, after an event, after a failure) and the request timeout. */
const pollMs = { idle: 5000, min: 200, failed: 1000, timeout: 15_000 } as const;
/** Snapshots are also taken periodically, because flow rates change without any event. */
const snapshotEveryMs = 1000;
/** If the wait for the next snapshot takes this long, the process or the machine was suspended. */
const suspendedMs = 3000;

/** Job failures are shown on the map, so they aren't logged. */
const log = { info: () => {}, warn: () => {} };

/** Maintains a live, read-only view of a daemon through its API, across daemon restarts. */
export class SnapshotWatch {
  readonly #deps: UiDeps;
  readonly #jobs: Jobs;
  readonly #pollJob: Job;
  readonly #changes = new Events<void>();
  #reports: NodeReports | undefined;
  /** The {@link sessionOf} the open streams, or undefined if they must be reopened. */
  #session: string | undefined;

  /** Watches until `signal` fires. */
  constructor(deps: UiDeps, signal: AbortSignal) {
    this.#deps = deps;
    this.#jobs = new Jobs({ ...deps, log }).group(signal);
    this.#pollJob = this.#jobs.add("records");
    signal.addEventListener("abort", () => this.#reports?.close());
    void this.#pollJob.repeat({ delayMs: pollMs.idle, maxDelayMs: pollMs.failed }, async () => {
      await this.#read();
      this.#pollJob.succeed();
      this.#changes.emit();
      await deps.clock.sleep(pollMs.min, signal);
    });
  }

  /** Returns the current state of the map. */
  snapshot(): Snapshot {
    const outage = this.#pollJob.failure === undefined ? "" : messageOf(this.#pollJob.failure);
    const reports = this.#reports;
    if (reports === undefined) return { ...emptySnapshot, outage };
    const { records } = reports;
    const { containers, flows, pings, events } = reports.latest;
    const problems = problemsOf(reports.latest.problems, records.info.Name);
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
      items: withFailures(items, problems, records.tasks),
      traffic,
      problems,
      pings,
      events: events.toSorted((a, b) => Date.parse(b.Time) - Date.parse(a.Time)),
      policies: Array.from(policies, ([network, all]) => ({ network, names: all.map(({ Name }) => Name) })),
      gaps: outage === "" ? [...reports.gaps(), ...gaps] : [],
      outage,
    };
  }

  /** Resolves once every initial request has completed or failed. Rejects if the watch is stopped. */
  async untilComplete(): Promise<void> {
    while (this.#pollJob.failure === undefined && this.#reports?.isComplete !== true)
      await this.untilChanged();
  }

  /** Resolves when the snapshot may have changed. Rejects if the watch is stopped. */
  async untilChanged(): Promise<void> {
    const start = this.#deps.clock.now();
    let unsubscribe = () => {};
    const changed = new Promise<void>((resolve) => {
      unsubscribe = this.#changes.subscribe(resolve);
    });
    await unlessAborted(this.#jobs.signal, within(this.#deps.clock, snapshotEveryMs, changed)).finally(
      unsubscribe,
    );
    if (this.#deps.clock.now() - start > suspendedMs) this.#dropBacklog();
  }

  /** Reopens the streams. Their backlog would arrive all at once, and count as a burst of traffic. */
  #dropBacklog(): void {
    this.#reports?.close();
    this.#reports?.latest.flows.resetRates();
    this.#session = undefined;
    this.#pollJob.wake();
  }

  async #read(): Promise<void> {
    const { signal } = this.#jobs;
    const records = await callDaemon(this.#deps, { timeoutMs: pollMs.timeout, signal }, readRecords);
    signal.throwIfAborted();
    const before = this.#reports;
    if (before !== undefined && this.#session === sessionOf(records)) {
      before.records = records;
      return;
    }
    before?.close();
    this.#session = sessionOf(records);
    this.#reports = new NodeReports(this.#deps, this.#jobs, {
      records,
      earlier: before?.latest,
      onChange: () => this.#changes.emit(),
      onEvent: () => this.#pollJob.wake(),
    });
  }
}

/**
 * Returns a key that changes when the daemon restarts or the cluster membership changes. In both cases,
 * streams must be reopened.
 */
function sessionOf({ scope, info, nodes }: DaemonRecords): string {
  return [scope, info.Name, info.StartedAt, ...nodes.map(nodeName)].join(" ");
}
