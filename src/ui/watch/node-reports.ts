import { WeftClient } from "../../api/client/index.ts";
import type { ContainerSummary, Event, Finding, FlowReport, NodeList, NodePing } from "../../api/index.ts";
import { type Job, type Jobs, messageOf } from "../../core/index.ts";
import { askDaemon, type UiParts } from "./ask-daemon.ts";
import { ClusterFlows } from "./cluster-flows.ts";
import { withKnownEnds } from "./flow-ends.ts";
import type { Records } from "./records.ts";

/** The most recent data from the nodes. */
interface Latest {
  readonly containers: readonly NodeList<ContainerSummary>[];
  readonly checks: readonly NodeList<Finding>[];
  readonly pings: readonly NodePing[];
  readonly flows: ClusterFlows;
  readonly events: readonly Event[];
}

interface NodeReportsInit {
  readonly records: Records;
  /** Previous data, shown until fresh responses arrive so that the map doesn't go blank. */
  readonly earlier: Latest | undefined;
  readonly onChange: () => void;
  /** Called for each daemon event, and when the event stream ends. */
  readonly onEvent: () => void;
}

/** Polling schedule for a query. Every poll puts load on all nodes. */
interface Pace {
  readonly everyMs: number;
  /** Event types that trigger an early poll, at least `leastMs` after the previous response. */
  readonly after: readonly Event["Type"][];
  readonly leastMs: number;
}

const paces = {
  containers: { everyMs: 15_000, after: ["container", "network", "node"], leastMs: 500 },
  probes: { everyMs: 15_000, after: ["node"], leastMs: 2000 },
  checks: { everyMs: 60_000, after: ["node", "host"], leastMs: 5000 },
  flows: { everyMs: 30_000, after: ["policy", "node"], leastMs: 1000 },
} as const satisfies Record<string, Pace>;

/** Longer than the daemon's own timeout for an unresponsive node. */
const withinMs = 45_000;
const mostEvents = 200;

/** Polls per-node data. Each query is a separate job, since an unresponsive node can stall it. */
export class NodeReports {
  /** Updated by `FabricWatch` as long as the scope and node set stay the same. */
  records: Records;
  readonly #parts: UiParts;
  readonly #init: NodeReportsInit;
  readonly #closed = new AbortController();
  readonly #jobs: Jobs;
  readonly #polls = new Map<Job, Pace>();
  /** Jobs still waiting for their first response. */
  readonly #unanswered = new Set<Job>();
  #recheck = { problems: "", pauseMs: 0 };
  #latest: Latest;

  /** Starts polling, which continues until {@link close}. */
  constructor(parts: UiParts, jobs: Jobs, init: NodeReportsInit) {
    this.records = init.records;
    this.#parts = parts;
    this.#init = init;
    this.#jobs = jobs.group(this.#closed.signal);
    this.#latest = init.earlier ?? {
      containers: [],
      checks: [],
      pings: [],
      flows: new ClusterFlows(parts.clock),
      events: [],
    };
    const { flows } = this.#latest;
    const { scope, info } = init.records;
    const own = <Item>(items: readonly Item[]) => [{ Node: info.Name, Items: [...items] }];

    this.#follow("events", (client) => this.#followEvents(client).finally(init.onEvent));
    this.#follow("new flows", (client) => flows.follow(this.#flows(client, true)));
    this.#poll("flows", (client) => flows.renew(this.#flows(client, false)).then(() => ({ flows })));
    this.#poll("containers", async (client) => ({
      containers:
        scope === "cluster"
          ? this.#withSilentNodes(await client.clusterContainers())
          : own(await client.containers()),
    }));
    this.#poll("probes", async (client) => ({ pings: scope === "host" ? [] : await client.pingNodes() }));
    this.#poll("checks", async (client) => ({
      checks: scope === "cluster" ? await client.clusterDoctor() : own(await client.doctor()),
    }));
  }

  get latest(): Latest {
    return this.#latest;
  }

  /** Whether every query has completed or failed at least once. */
  get isComplete(): boolean {
    return this.#unanswered.size === 0;
  }

  /** Returns messages describing missing or stale data. */
  gaps(): readonly string[] {
    const failures = (what: string, lists: readonly NodeList<unknown>[]) =>
      lists.flatMap(({ Node, Failure }) =>
        Failure === undefined ? [] : `${Node} has not told its ${what}: ${Failure}`,
      );
    return [
      ...(this.records.scope === "node"
        ? ["this is one node's view: a manager with a quorum shows the whole cluster"]
        : []),
      ...Array.from(this.#unanswered, ({ name }) => `the ${name} have not arrived yet`),
      ...this.#jobs.failing().map(({ name, error }) => `cannot read the ${name}: ${messageOf(error)}`),
      ...failures("containers", this.#latest.containers),
      ...failures("checks", this.#latest.checks),
      ...this.#latest.flows.gaps(),
    ];
  }

  close(): void {
    this.#closed.abort();
  }

  #poll(name: keyof typeof paces, read: (client: WeftClient) => Promise<Partial<Latest>>): void {
    const [job, pace] = [this.#jobs.add(name), paces[name]];
    const { signal } = this.#closed;
    this.#polls.set(job, pace);
    this.#unanswered.add(job);
    void job.repeat({ pauseMs: pace.everyMs, longestPauseMs: 5000 }, async () => {
      const answer = await askDaemon(this.#parts, { withinMs, signal }, read).finally(() =>
        this.#unanswered.delete(job),
      );
      this.#latest = { ...this.#latest, ...answer };
      if (answer.checks !== undefined) job.runAgainIn(this.#pauseAfter(answer.checks));
      job.succeed();
      this.#init.onChange();
      await this.#parts.clock.sleep(pace.leastMs, signal);
    });
  }

  /**
   * Many problems are transient, for example during a promotion, so new ones are rechecked soon, with
   * exponential backoff. This delay is in addition to `leastMs`.
   */
  #pauseAfter(checks: Latest["checks"]): number {
    const problems = checks
      .flatMap(({ Node, Items }) =>
        Items.flatMap(({ Level, Check }) => (Level === "problem" ? `${Node} ${Check}` : [])),
      )
      .join();
    this.#recheck = {
      problems,
      pauseMs: problems === this.#recheck.problems ? 2 * this.#recheck.pauseMs : 2000,
    };
    return problems === "" ? Number.POSITIVE_INFINITY : this.#recheck.pauseMs;
  }

  #follow(name: string, read: (client: WeftClient) => Promise<void>): void {
    const job = this.#jobs.add(name);
    void job.repeat({ pauseMs: 2000 }, () => {
      job.succeed(); // a healthy stream never returns
      return read(new WeftClient({ ...this.#parts.daemon(), signal: this.#closed.signal }));
    });
  }

  async #followEvents(client: WeftClient): Promise<void> {
    let events: readonly Event[] = [];
    for await (const event of client.events({ since: "10m" })) {
      events = [event, ...events].slice(0, mostEvents);
      this.#latest = { ...this.#latest, events };
      for (const [job, { after }] of this.#polls) if (after.includes(event.Type)) job.wake();
      this.#init.onEvent();
    }
  }

  async *#flows(client: WeftClient, follow: boolean): AsyncIterable<FlowReport> {
    for await (const report of client.flows({ follow })) yield withKnownEnds(report, this.records);
  }

  /** Keeps an unresponsive node's last container list, since its containers may still be running. */
  #withSilentNodes(lists: Latest["containers"]): Latest["containers"] {
    return lists.map((list) => {
      const last = this.#latest.containers.find(({ Node }) => Node === list.Node);
      return list.Failure === undefined || last === undefined ? list : { ...list, Items: last.Items };
    });
  }
}
