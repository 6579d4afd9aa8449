import type { Node } from "../../api/index.ts";
import { ConcurrencyLimit, messageOf } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { Progress } from "../text/progress.ts";
import { nameOf } from "./upgrade-rules.ts";

export interface Step<Item> {
  /** The state shown for a node while it is in the step, and afterward. */
  readonly during: (item: Item) => string;
  readonly after: string;
  readonly maxParallel: number;
  /** Whether one node's failure keeps the remaining nodes from starting. */
  readonly stopsEarly?: boolean;
  /** The final error if any node fails. */
  readonly failure: string;
}

/** Prints `problems` and then throws ExitError with `failure`, unless there are none. */
export async function failOn(
  context: CliContext,
  problems: readonly string[],
  failure: string,
): Promise<void> {
  for (const problem of problems) await context.printError(problem);
  if (problems.length > 0) throw new ExitError(1, failure);
}

/** Runs `work` for each node's item while showing progress. Reports all failures like {@link failOn}. */
export async function forEachNode<Item extends { readonly node: Node }, Result>(
  context: CliContext,
  items: readonly Item[],
  { during, after, maxParallel, stopsEarly = false, failure }: Step<Item>,
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const progress = new Progress(context.environment);
  const states = new Map<Node, string>();
  const results: Result[] = [];
  const problems: string[] = [];
  const show = (node: Node, state: string) => {
    states.set(node, state);
    const rows = Array.from(states, ([one, text]) => [`${nameOf(one)}:`, text] as const);
    // A terminal has space only for the latest rows, and a log has no use for a count.
    const count = progress.isTerminal ? `${results.length} of ${items.length} ${after}` : "";
    return progress.show(rows.slice(-progress.maxRows), count);
  };
  const runOne = async (item: Item) => {
    if (stopsEarly && problems.length > 0) return;
    await show(item.node, `${during(item)} …`);
    try {
      results.push(await work(item));
      await show(item.node, after);
    } catch (error) {
      problems.push(`node ${nameOf(item.node)}: ${messageOf(error)}`);
      await show(item.node, "failed");
    }
  };
  const limit = new ConcurrencyLimit(maxParallel);
  await Promise.all(items.map((item) => limit.run(() => runOne(item))));
  await failOn(context, problems, failure);
  return results;
}
