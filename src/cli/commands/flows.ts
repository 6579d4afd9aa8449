import type { Command } from "commander";
import type { Flow, FlowEnd, FlowReport } from "../../api/index.ts";
import { shortTaskName } from "../../api/status/index.ts";
import { byteSizeText } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { StreamPrinter } from "../framework/stream-printer.ts";
import { printable } from "../messages/printable.ts";
import { alignColumns } from "../text/listing.ts";
import { addFormatOption, objectRenderer } from "../text/template.ts";

interface FlowsOptions {
  readonly follow?: boolean;
  readonly denied?: boolean;
  readonly network?: string;
  readonly from?: string;
  readonly to?: string;
  readonly port?: string;
  readonly format?: string;
}

export function flowsCommand(command: Command, context: CliContext): void {
  addFormatOption(command, "--format <format>")
    .option("-f, --follow", "Stream new connections and byte counts")
    .option("--denied", "Only show denied flows, including those that audit-mode policies would deny")
    .option("--network <network>", "Only show flows to or from this network")
    .option("--from <source>", "Filter by source: container, service, node, address or subnet")
    .option("--to <destination>", "Filter by destination; also accepts DNS names such as *.example.org")
    .option("--port <port>", "Filter by port or port range, such as 5432 or 53/udp")
    .addHelpText(
      "after",
      "\nShows open connections and traffic denied in the last 10 minutes.\nOn a manager, shows flows for the whole cluster.",
    )
    .action(async ({ format, ...query }: FlowsOptions) => {
      const render = objectRenderer(format, flowLine, printable);
      const isTable = format === undefined && query.follow !== true;
      const flows: Flow[] = [];
      if (format === undefined && !isTable) await context.print(lineOf(header));
      await using printer = new StreamPrinter(context.environment);
      for await (const report of context.client.flows(query)) {
        if (report.Type !== "flow") await warnIfFlowsMissing(context, report);
        else if (isTable) flows.push(report);
        else await printer.print(printable(render(report), "\t\n"));
      }
      if (isTable) await context.print(flowTable(flows));
    });
}

/** Prints a warning if the report indicates dropped or missing flows. */
export async function warnIfFlowsMissing(context: CliContext, report: FlowReport): Promise<void> {
  if (report.Type === "missing")
    await context.printWarnings([`flows from ${report.Node} are unavailable: ${report.Reason}`]);
  if (report.Type === "lost")
    await context.printWarnings([
      `${report.Node} omitted ${report.Count} flows or packets from ${report.Source} (reporting limit exceeded)`,
    ]);
}

const header = ["TIME", "FROM", "TO", "PORT", "VERDICT", "COUNT", "BYTES", "POLICY"];
/** Fixed column widths for streaming output. */
const widths = [8, 22, 22, 9, 7, 5, 8];

/** Formats flows as a table, sorted by source, destination and port. */
export function flowTable(flows: readonly Flow[]): string {
  const rows = flows
    .map(cellsOf)
    .sort((a, b) => a.slice(1, 4).join(" ").localeCompare(b.slice(1, 4).join(" "), "en", { numeric: true }));
  return alignColumns([header, ...rows]);
}

function flowLine(flow: Flow): string {
  return lineOf(cellsOf(flow));
}

function lineOf(cells: readonly string[]): string {
  return `${cells
    .map((cell, at) => cell.padEnd(widths[at] ?? 0))
    .join("  ")
    .trimEnd()}\n`;
}

function cellsOf({ Time, From, To, Protocol, Port, Verdict, Count, Bytes, Reason }: Flow): readonly string[] {
  const time = new Date(Time).toTimeString().slice(0, 8);
  const port = Port === undefined ? Protocol : `${Port}/${Protocol}`;
  return [
    time,
    endText(From),
    endText(To),
    port,
    Verdict,
    String(Count),
    Bytes === undefined ? "-" : byteSizeText(Bytes),
    Reason,
  ].map((cell) => printable(cell));
}

function endText({ Kind, Name, Service }: FlowEnd): string {
  if (Kind === "node") return `node ${Name}`;
  return Service === undefined ? Name : shortTaskName(Name);
}
