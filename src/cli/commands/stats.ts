import type { Command } from "commander";
import type { ContainerStats, NodeList } from "../../api/index.ts";
import { byteSizeText, systemClock } from "../../core/index.ts";
import { type CliContext, write } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";
import {
  allNodesOption,
  failIfIncomplete,
  failuresOf,
  itemsOf,
  type OnNode,
  withNodeColumn,
} from "./all-nodes.ts";

/** A container's counters, plus per-second rates since the previous sample. */
interface Usage extends ContainerStats {
  readonly CpuPercent: number | undefined;
  readonly RxBytesPerSecond: number | undefined;
  readonly TxBytesPerSecond: number | undefined;
}

const orDash = (value: number | undefined, text: (value: number) => string) =>
  value === undefined ? "--" : text(value);
const bytes = (...values: readonly (number | undefined)[]) =>
  values.map((value) => orDash(value && Math.round(value), byteSizeText)).join(" / ");

/** Column names match `docker stats`, except for the added `CPULimit` and `NetRate`. */
const listing: Listing<Usage> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    {
      name: "CPUPerc",
      header: "CPU %",
      value: ({ CpuPercent }) => orDash(CpuPercent, (value) => `${value.toFixed(2)}%`),
    },
    {
      name: "CPULimit",
      header: "CPU LIMIT",
      value: ({ CpuLimit }) => orDash(CpuLimit, (cores) => `${Math.round(100 * cores)}%`),
    },
    {
      name: "MemUsage",
      header: "MEM USAGE / LIMIT",
      value: ({ MemoryBytes, MemoryLimitBytes }) => bytes(MemoryBytes, MemoryLimitBytes),
    },
    {
      name: "NetRate",
      header: "NET I/O PER S",
      value: (usage) => bytes(usage.RxBytesPerSecond, usage.TxBytesPerSecond),
    },
    { name: "NetIO", header: "NET I/O", value: ({ RxBytes, TxBytes }) => bytes(RxBytes, TxBytes) },
    { name: "PIDs", header: "PIDS", value: ({ Pids }) => orDash(Pids, String) },
  ],
  shown: ["Name", "CPUPerc", "CPULimit", "MemUsage", "NetRate", "NetIO", "PIDs"],
};

const sampleIntervalMs = 1000;
/** Moves the cursor home and clears the screen (ECMA-48 §8.3.21 and §8.3.39). */
const clearScreen = "\u001b[H\u001b[2J";

interface StatsOptions {
  readonly allNodes?: boolean;
  readonly stream: boolean;
  readonly format?: string;
}

export function statsCommand(command: Command, context: CliContext): void {
  addFormatOption(command, "--format <format>")
    .argument("[container...]", "Container or service names (default: all running)")
    .option(...allNodesOption)
    .option("--no-stream", "Print stats once instead of streaming")
    .action(async (names: readonly string[], options: StatsOptions) => {
      const { client, environment } = context;
      const render = listingRenderer<OnNode<Usage>>(
        options.allNodes ? withNodeColumn(listing) : listing,
        options,
      );
      const sample = async (): Promise<readonly NodeList<ContainerStats>[]> =>
        options.allNodes ? client.clusterStats() : [{ Node: "", Items: [...(await client.stats())] }];
      const isLive = options.stream && environment.terminals().stdout;
      for (let before = await sample(); ;) {
        const missing = names.find((name) => !itemsOf(before).some(({ Name }) => matchesName(Name, name)));
        if (missing !== undefined) {
          await context.printNotes(await context.scopeNotes);
          throw new ExitError(
            1,
            `no running container or service named ${missing}${options.allNodes ? "" : " on this host"}`,
          );
        }
        await systemClock.sleep(sampleIntervalMs);
        const after = await sample();
        const shown = itemsOf(after).filter(
          ({ Name }) => names.length === 0 || names.some((name) => matchesName(Name, name)),
        );
        if (isLive) await write(environment.stdout, clearScreen);
        await context.print(render(withRates(itemsOf(before), shown), 0));
        if (!isLive) return failIfIncomplete(context, after);
        await context.printWarnings(failuresOf(after));
        await context.printNotes(await context.scopeNotes); // every frame erases the previous one
        before = after;
      }
    });
}

/** Whether `name` is the name of the container or of the service that it belongs to. */
function matchesName(container: string, name: string): boolean {
  return container === name || container.startsWith(`${name}.`);
}

/** Computes rates from two samples. Containers that started or restarted in between have no rates. */
export function withRates(
  before: readonly OnNode<ContainerStats>[],
  after: readonly OnNode<ContainerStats>[],
): readonly OnNode<Usage>[] {
  const previous = new Map(before.map((stats) => [`${stats.Node} ${stats.Name}`, stats]));
  return after.map((now) => {
    const then = previous.get(`${now.Node} ${now.Name}`);
    const rate = (counter: "CpuSeconds" | "RxBytes" | "TxBytes", factor = 1) => {
      const change = (now[counter] ?? Number.NaN) - (then?.[counter] ?? Number.NaN);
      const seconds = (Date.parse(now.Read) - Date.parse(then?.Read ?? "")) / 1000;
      return change >= 0 && seconds > 0 ? (factor * change) / seconds : undefined;
    };
    return {
      ...now,
      CpuPercent: rate("CpuSeconds", 100),
      RxBytesPerSecond: rate("RxBytes"),
      TxBytesPerSecond: rate("TxBytes"),
    };
  });
}
