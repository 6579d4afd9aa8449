import { type Command, InvalidArgumentError, Option } from "commander";
import { abortOnDispose, parseDuration, systemClock, systemRandom } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";

interface GraphOptions {
  readonly format: "dot" | "mermaid";
  readonly by: "network" | "node";
  /** How long to watch flows, in ms. */
  readonly for?: number;
}

const help = `
On a manager, the graph covers the whole cluster.

Examples:
  weft graph | dot -Tsvg > map.svg
  weft graph --format mermaid --by node`;

export function graphCommand(command: Command, context: CliContext): void {
  command
    .addOption(
      new Option("--format <language>", "Output format: Graphviz or Mermaid")
        .choices(["dot", "mermaid"])
        .default("dot"),
    )
    .addOption(
      new Option("--by <group>", "Group by network or node").choices(["network", "node"]).default("network"),
    )
    .option("--for <duration>", "How long to collect flows, up to 2m (default: 3s)", parseWatchTime)
    .addHelpText("after", help)
    .action(async ({ format, by, for: ms = 3000 }: GraphOptions) => {
      await context.client.ping();
      const { SnapshotWatch, graphText } = await import("../ui/index.ts"); // lazy, to keep CLI startup fast
      using done = abortOnDispose();
      const watch = new SnapshotWatch(
        { daemon: () => context.clientOptions, clock: systemClock, random: systemRandom },
        done.signal,
      );
      await systemClock.sleep(ms);
      await watch.untilComplete();
      const snapshot = watch.snapshot();
      if (snapshot.outage !== "") throw new ExitError(1, snapshot.outage);
      await context.print(graphText(snapshot, format, by));
      await context.printWarnings(snapshot.gaps);
    });
}

/** Parses --for. The limit is two minutes, which is how long conntrack remembers a closed connection. */
function parseWatchTime(text: string): number {
  const ms = parseDuration(text) ?? -1;
  if (ms < 0 || ms > 120_000) throw new InvalidArgumentError("Must be a duration of up to 2m, such as 10s.");
  return ms;
}
