import type { FlowReport } from "../../api/index.ts";
import type { Clock } from "../../core/index.ts";
import { type CountedFlow, FlowTable } from "./flow-table.ts";

/** What one node has reported. */
interface OfNode {
  readonly table: FlowTable;
  /** The last reason why some of its flows are missing, with its time in ms of the monotonic clock. */
  gap?: { readonly text: string; readonly at: number } | undefined;
}

/** The flows of all nodes, from the two forms of `weft flows`. */
export class ClusterFlows {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #nodes = new Map<string, OfNode>();

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  /** Reads the endless stream. Each node first tells all that it knows, and then what is new. */
  async follow(reports: AsyncIterable<FlowReport>): Promise<void> {
    const complete = new Set<string>();
    for await (const report of reports) {
      if (report.Type === "complete") complete.add(report.Node);
      const { table } = this.#add(report, complete.has(report.Node) ? "news" : "total");
      // After a restart, a node tells all its old bytes again, and only then says that it was away.
      if (report.Type === "missing") table.forgetRates();
    }
  }

  /** Reads a whole list, and forgets what it lacks. The stream never says that a flow has ended, and is silent about an idle one. */
  async renew(reports: AsyncIterable<FlowReport>): Promise<void> {
    const began = this.#clock.monotonic();
    const forget = (node: OfNode) => {
      node.table.forgetBefore(began);
      if (node.gap !== undefined && node.gap.at < began) node.gap = undefined;
    };
    for await (const report of reports) {
      const node = this.#add(report, "total");
      if (report.Type === "complete") forget(node); // another node may never end its answer
    }
    for (const node of this.#nodes.values()) forget(node);
  }

  list(): readonly CountedFlow[] {
    return [...this.#nodes.values()].flatMap(({ table }) => table.list());
  }

  /** Says of each node why flows of it are missing. */
  gaps(): readonly string[] {
    return [...this.#nodes].flatMap(([name, { gap }]) =>
      gap === undefined ? [] : `flows of ${name} are missing: ${gap.text}`,
    );
  }

  #add(report: FlowReport, figures: "news" | "total"): OfNode {
    const node = this.#nodes.get(report.Node) ?? { table: new FlowTable(this.#clock) };
    const at = this.#clock.monotonic();
    this.#nodes.set(report.Node, node);
    if (report.Type === "missing") node.gap = { text: report.Reason, at };
    if (report.Type === "lost") node.gap = { text: `${report.Source} has too many`, at };
    if (report.Type === "flow" && !node.table.add(report, figures))
      node.gap = { text: "they are too many for the map", at };
    return node;
  }
}
