import type { FlowReport } from "../../../api/index.ts";
import { type Clock, groupBy } from "../../../core/index.ts";
import { isFailure } from "../snapshot.ts";
import { type CountedFlow, FlowTable } from "./flow-table.ts";

/** The flows reported by one node. */
interface NodeFlows {
  readonly table: FlowTable;
  /** The latest reason for missing flows, with a monotonic timestamp in ms. */
  gap?: { readonly text: string; readonly at: number } | undefined;
}

/** Aggregates flows from all nodes, combining the live stream with periodic full listings. */
export class ClusterFlows {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #nodes = new Map<string, NodeFlows>();

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  /** Consumes the live stream. Each node sends a snapshot first, followed by deltas. */
  async follow(reports: AsyncIterable<FlowReport>): Promise<void> {
    const complete = new Set<string>();
    for await (const report of reports) {
      if (report.Type === "complete") complete.add(report.Node);
      const { table } = this.#add(report, complete.has(report.Node) ? "delta" : "total");
      // The node may have restarted and resent byte totals that were counted as deltas, so discard its rates.
      if (report.Type === "missing") table.resetRates();
    }
  }

  /** Resyncs from a full listing, since the stream doesn't distinguish closed flows from idle ones. */
  async resync(reports: AsyncIterable<FlowReport>): Promise<void> {
    const startedAt = this.#clock.monotonic();
    const prune = (node: NodeFlows) => {
      node.table.evictBefore(startedAt);
      if (node.gap !== undefined && node.gap.at < startedAt) node.gap = undefined;
    };
    for await (const report of reports) {
      const node = this.#add(report, "total");
      if (report.Type === "complete") prune(node); // don't wait for nodes that may hang
    }
    for (const node of this.#nodes.values()) prune(node);
  }

  /** Forgets the bytes counted so far, but keeps the flows. */
  resetRates(): void {
    for (const { table } of this.#nodes.values()) table.resetRates();
  }

  /** Lists the flows. If a policy change has reversed a flow's verdict, the latest report stands. */
  list(): readonly CountedFlow[] {
    const all = [...this.#nodes.values()].flatMap(({ table }) => table.list());
    const same = groupBy(all, ({ flow: { From, To, Protocol, Port, Verdict } }) =>
      [From.Name, From.Address, To.Name, To.Address, Protocol, Port, isFailure(Verdict)].join(" "),
    );
    return [...same.values()].flatMap((reports) => {
      const latest = reports.reduce((best, next) => (next.lastSeen > best.lastSeen ? next : best));
      return reports.filter(({ flow }) => flow.Verdict === latest.flow.Verdict);
    });
  }

  /** Returns a message for each node whose flows are incomplete. */
  gaps(): readonly string[] {
    return [...this.#nodes].flatMap(([name, { gap }]) =>
      gap === undefined ? [] : `flow data from ${name} is incomplete: ${gap.text}`,
    );
  }

  #add(report: FlowReport, mode: "delta" | "total"): NodeFlows {
    const node = this.#nodes.get(report.Node) ?? { table: new FlowTable(this.#clock) };
    const at = this.#clock.monotonic();
    this.#nodes.set(report.Node, node);
    if (report.Type === "missing") node.gap = { text: report.Reason, at };
    if (report.Type === "lost") node.gap = { text: `too many flows from ${report.Source}`, at };
    if (report.Type === "flow" && !node.table.add(report, mode))
      node.gap = { text: "too many flows to display", at };
    return node;
  }
}
