import type * as Prometheus from "prom-client";

/** Collects the current metric values from the daemon's components. */
type MetricSource = () => Promise<readonly MetricValue[]>;

/** One metric sample with its labels. `name` excludes the `weft_` prefix. */
export interface MetricValue {
  readonly name: string;
  readonly help: string;
  readonly counter: boolean;
  readonly value: number;
  readonly labels?: Readonly<Record<string, string>>;
}

type Labels = Readonly<Record<string, string>>;

/** Creates a counter sample. The value may reset when its component restarts. */
export function counter(name: string, help: string, value: number, labels: Labels = {}): MetricValue {
  return { name, help, counter: true, value, labels };
}

export function gauge(name: string, help: string, value: number, labels: Labels = {}): MetricValue {
  return { name, help, counter: false, value, labels };
}

/**
 * The daemon's Prometheus metrics, prefixed with `weft_`. prom-client is loaded lazily, because importing it
 * would delay startup.
 */
export class DaemonMetrics {
  readonly #source: MetricSource;
  #loaded: Promise<LoadedMetrics> | undefined;

  constructor(source: MetricSource) {
    this.#source = source;
  }

  /** Loads prom-client. Called automatically by {@link observe} and {@link text}. */
  load(): Promise<LoadedMetrics> {
    this.#loaded ??= import("prom-client").then((library) => new LoadedMetrics(library, this.#source));
    return this.#loaded;
  }

  /** Records an operation's duration and outcome (`ok` or an error code). */
  observe(operation: string, outcome: string, seconds: number): void {
    this.load().then(
      (metrics) => metrics.observe(operation, outcome, seconds),
      () => {}, // {@link text} reports the error
    );
  }

  /** Returns all metrics in the Prometheus text format. */
  async text(): Promise<string> {
    return (await this.load()).text();
  }
}

/** The longest delay that Node's timers support, about 25 days. */
const maxTimerMs = 2 ** 31 - 1;

/** The metrics registry, created once prom-client has loaded. */
class LoadedMetrics {
  readonly #prometheus: typeof Prometheus;
  readonly #registry: Prometheus.Registry;
  readonly #operations: Prometheus.Histogram<"operation" | "outcome">;
  readonly #gauges = new Map<string, Prometheus.Gauge | Prometheus.Counter>();
  readonly #collect: MetricSource;

  constructor(prometheus: typeof Prometheus, source: MetricSource) {
    const { collectDefaultMetrics, Histogram, Registry } = prometheus;
    this.#prometheus = prometheus;
    this.#registry = new Registry();
    const registers = [this.#registry];
    // The histogram of event loop delays would wake an idle daemon 100 times per second, and can't be turned off.
    collectDefaultMetrics({
      register: this.#registry,
      prefix: "weft_",
      eventLoopMonitoringPrecision: maxTimerMs,
    });
    for (const statistic of ["min", "max", "mean", "stddev", "p50", "p90", "p99"])
      this.#registry.removeSingleMetric(`weft_nodejs_eventloop_lag_${statistic}_seconds`);
    // promtool rejects these gauges for their `_total` suffix. The per-type variants have the same data.
    for (const what of ["handles", "requests", "resources"])
      this.#registry.removeSingleMetric(`weft_nodejs_active_${what}_total`);
    this.#operations = new Histogram({
      name: "weft_operation_seconds",
      help: "Duration of client requests, by operation and outcome (ok, or the error code).",
      labelNames: ["operation", "outcome"],
      buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1, 2.5, 10],
      registers,
    });
    this.#collect = source;
  }

  observe(operation: string, outcome: string, seconds: number): void {
    this.#operations.observe({ operation, outcome }, seconds);
  }

  async text(): Promise<string> {
    const busySeconds = performance.eventLoopUtilization().active / 1000;
    const samples = [
      ...(await this.#collect()),
      counter("nodejs_eventloop_busy_seconds_total", "Time that the main thread has been busy.", busySeconds),
    ];
    // Drop stale series, such as a removed container's traffic or a demoted manager's quorum. Resetting is not
    // enough, because prom-client then exports a metric that has no labels as 0.
    for (const name of this.#gauges.keys()) this.#registry.removeSingleMetric(name);
    this.#gauges.clear();

    for (const sample of samples) this.#set(sample);
    return this.#registry.metrics();
  }

  #set({ name, help, counter, value, labels = {} }: MetricValue): void {
    const { Counter, Gauge } = this.#prometheus;
    const full = `weft_${name}`;
    const registers = [this.#registry];
    const labelNames = Object.keys(labels);
    const metric =
      this.#gauges.get(full) ??
      (counter
        ? new Counter({ name: full, help, labelNames, registers })
        : new Gauge({ name: full, help, labelNames, registers }));
    this.#gauges.set(full, metric);
    if (metric instanceof Gauge) metric.set(labels, value);
    else metric.inc(labels, value);
  }
}
