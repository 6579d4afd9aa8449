import { WeftClient } from "../../../api/client/index.ts";
import type { ContainerSummary, Event, FlowReport, NodeList, NodePing, Problem } from "../../../api/index.ts";
import { isWeftError, type Job, type Jobs, messageOf } from "../../../core/index.ts";
import { callDaemon, type UiDeps } from "./call-daemon.ts";
import { ClusterFlows } from "./cluster-flows.ts";
import { withKnownEnds } from "./flow-ends.ts";
import type { DaemonRecords } from "./records.ts";

/** The most recent data from the nodes. */
interface Latest {
  readonly containers: readonly NodeList<ContainerSummary>[];
  readonly problems: readonly Problem[];
  readonly pings: readonly NodePing[];
  readonly flows: ClusterFlows;
  readonly events: readonly Event[];
}

interface NodeReportsInit {
  readonly records: DaemonRecords;
  /** Previous data, shown until fresh responses arrive so that the map doesn't go blank. */
  readonly earlier: Latest | undefined;
  readonly onChange: () => void;
  /** Called for each daemon event, and when the event stream ends. */
  readonly onEvent: () => void;
}

/** Polling schedule for a query. Every poll puts load on all nodes. */
interface PollSchedule {
  readonly intervalMs: number;
  /** Event types that trigger an early poll, at least `minDelayMs` after the previous response. */
  readonly after: readonly Event["Type"][];
  readonly minDelayMs: number;
}

const schedules = {
  containers: { intervalMs: 15_000, after: ["container", "network", "node"], minDelayMs: 500 },
  probes: { intervalMs: 15_000, after: ["node"], minDelayMs: 2000 },
  problems: { intervalMs: 5000, after: ["node", "host", "container", "service", "task"], minDelayMs: 500 },
  flows: { intervalMs: 30_000, after: ["policy", "node"], minDelayMs: 1000 },
} as const satisfies Record<string, PollSchedule>;

/** Longer than the daemon's own timeout for an unresponsive node. */
const timeoutMs = 45_000;
const maxEvents = 200;

/** Polls per-node data. Each query is a separate job, since an unresponsive node can stall it. */
export class NodeReports {
  /** Updated by `SnapshotWatch` as long as the scope and node set stay the same. */
  records: DaemonRecords;
  readonly #deps: UiDeps;
  readonly #init: NodeReportsInit;
  readonly #closed = new AbortController();
  readonly #jobs: Jobs;
  readonly #polls = new Map<Job, PollSchedule>();
  /** Jobs still waiting for their first response. */
  readonly #pending = new Set<Job>();
  #latest: Latest;

  /** Starts polling, which continues until {@link close}. */
  constructor(deps: UiDeps, jobs: Jobs, init: NodeReportsInit) {
    this.records = init.records;
    this.#deps = deps;
    this.#init = init;
    this.#jobs = jobs.group(this.#closed.signal);
    this.#latest = init.earlier ?? {
      containers: [],
      problems: [],
      pings: [],
      flows: new ClusterFlows(deps.clock),
      events: [],
    };
    const { flows } = this.#latest;
    const { scope, info } = init.records;
    const local = <Item>(items: readonly Item[]) => [{ Node: info.Name, Items: [...items] }];

    this.#follow("events", (client) => this.#followEvents(client).finally(init.onEvent));
    this.#follow("new flows", (client) => flows.follow(this.#flows(client, true)));
    this.#poll("flows", (client) => flows.resync(this.#flows(client, false)).then(() => ({ flows })));
    this.#poll("containers", async (client) => ({
      containers:
        scope === "cluster"
          ? this.#withLastKnown(await client.clusterContainers())
          : local(await client.containers()),
    }));
    this.#poll("probes", async (client) => ({ pings: scope === "host" ? [] : await pingsOf(client) }));
    this.#poll("problems", async (client) => ({ problems: await client.problems() }));
  }

  get latest(): Latest {
    return this.#latest;
  }

  /** Whether every query has completed or failed at least once. */
  get isComplete(): boolean {
    return this.#pending.size === 0;
  }

  /** Returns messages describing missing or stale data. */
  gaps(): readonly string[] {
    return [
      ...(this.records.scope === "node"
        ? ["showing this node only. To see the whole cluster, use a manager that has quorum"]
        : []),
      ...Array.from(this.#pending, ({ name }) => `still loading ${name}`),
      ...this.#jobs.failing().map(({ name, error }) => `cannot load ${name}: ${messageOf(error)}`),
      ...this.#latest.containers.flatMap(({ Node, Failure }) =>
        Failure === undefined ? [] : `cannot load containers from ${Node}: ${Failure}`,
      ),
      ...this.#latest.flows.gaps(),
    ];
  }

  close(): void {
    this.#closed.abort();
  }

  #poll(name: keyof typeof schedules, read: (client: WeftClient) => Promise<Partial<Latest>>): void {
    const [job, schedule] = [this.#jobs.add(name), schedules[name]];
    const { signal } = this.#closed;
    this.#polls.set(job, schedule);
    this.#pending.add(job);
    void job.repeat({ delayMs: schedule.intervalMs, maxDelayMs: 5000 }, async () => {
      const result = await callDaemon(this.#deps, { timeoutMs, signal }, read).finally(() =>
        this.#pending.delete(job),
      );
      this.#latest = { ...this.#latest, ...result };
      job.succeed();
      this.#init.onChange();
      await this.#deps.clock.sleep(schedule.minDelayMs, signal);
    });
  }

  #follow(name: string, read: (client: WeftClient) => Promise<void>): void {
    const job = this.#jobs.add(name);
    void job.repeat({ delayMs: 2000 }, () => {
      job.succeed(); // a healthy stream never returns
      return read(new WeftClient({ ...this.#deps.daemon(), signal: this.#closed.signal }));
    });
  }

  async #followEvents(client: WeftClient): Promise<void> {
    let events: readonly Event[] = [];
    for await (const event of client.events({ since: "10m" })) {
      events = [event, ...events].slice(0, maxEvents);
      this.#latest = { ...this.#latest, events };
      for (const [job, { after }] of this.#polls) if (after.includes(event.Type)) job.wake();
      this.#init.onEvent();
    }
  }

  async *#flows(client: WeftClient, follow: boolean): AsyncIterable<FlowReport> {
    for await (const report of client.flows({ follow })) yield withKnownEnds(report, this.records);
  }

  /** Keeps an unresponsive node's last container list, since its containers may still be running. */
  #withLastKnown(lists: Latest["containers"]): Latest["containers"] {
    return lists.map((list) => {
      const last = this.#latest.containers.find(({ Node }) => Node === list.Node);
      return list.Failure === undefined || last === undefined ? list : { ...list, Items: last.Items };
    });
  }
}

/** Read-only users can't send probes, so their map has no round-trip times. */
function pingsOf(client: WeftClient): Promise<readonly NodePing[]> {
  return client
    .pingNodes()
    .catch((error: unknown) => (isWeftError(error, "READ_ONLY") ? [] : Promise.reject(error)));
}
