import { type Command, Option } from "commander";
import type { Finding, NodeList } from "../../api/index.ts";
import { defineFindings, mergeFindings, worstFirst } from "../../api/status/index.ts";
import { howToStart, isWeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import type { OutputLine } from "../messages/color.ts";
import { ExitError, errorLine } from "../messages/failures.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { reportersText } from "../text/problem-lines.ts";
import { addFormatOption } from "../text/template.ts";
import { allNodesOption, type OnNode, withNodeColumn } from "./all-nodes.ts";

const finding = defineFindings({
  "daemon/not-running": (a: { socket: string }) => ["note", "not running", howToStart(a.socket)],
  "daemon/forbidden": (a: { error: string }) => ["warning", "not checked: permission denied", a.error],
});

const listing: Listing<Finding> = {
  columns: [
    { name: "Check", header: "CHECK", value: ({ Check }) => Check },
    { name: "Code", header: "CODE", value: ({ Code }) => Code },
    { name: "Subject", header: "SUBJECT", value: ({ Subject }) => Subject },
    { name: "Reason", header: "REASON", value: ({ Reason }) => Reason },
    { name: "Level", header: "LEVEL", value: ({ Level }) => Level },
    { name: "Found", header: "FOUND", value: ({ Found }) => Found },
    { name: "Advice", header: "ADVICE", value: ({ Advice }) => Advice },
  ],
  shown: ["Check", "Level", "Found"],
};

interface DoctorOptions {
  readonly format?: string;
  readonly allNodes?: boolean;
  readonly bundle?: string | true;
}

export function doctorCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .option(...allNodesOption)
    .addOption(new Option("--bundle [file]", "Write a .tar.gz for a bug report").conflicts("format"))
    .addHelpText(
      "after",
      "\nExits with code 1 if a problem is found. Works even if the daemon is not running.",
    )
    .action(async (options: DoctorOptions) => {
      if (options.bundle !== undefined) {
        const time = new Date(context.environment.now()).toISOString().replace(/[-:]|\.\d+/g, "");
        const file = options.bundle === true ? `weft-bundle-${time}.tar.gz` : options.bundle;
        const { writeBundle } = await import("./doctor-bundle.ts");
        await writeBundle(context, file, () => findingsOf(context));
      } else if (options.allNodes)
        await report(context, withNodeColumn(listing), options, () =>
          context.client.clusterDoctor().then(clusterFindings),
        );
      else await report(context, listing, options, () => findingsOf(context));
    });
}

async function report<Item extends Finding>(
  context: CliContext,
  columns: Listing<Item>,
  options: DoctorOptions,
  find: () => Promise<readonly Item[]>,
): Promise<void> {
  const render = listingRenderer(columns, options);
  const findings = worstFirst(await find());
  if (options.format === undefined) {
    const rows = render(findings, 0).trimEnd().split("\n");
    const levelOf = (row: number) =>
      findings[row - 1]?.Level === "ok" ? undefined : findings[row - 1]?.Level;
    await context.printLines([
      ...rows.map((text, row) => ({ text, level: levelOf(row) })),
      ...adviceLines(findings),
    ]);
  } else await context.print(render(findings, 0));
  if (findings.some(({ Level }) => Level === "problem")) throw new ExitError(1);
}

/** Merges the findings of all nodes, combining duplicates into one row. */
function clusterFindings(lists: readonly NodeList<Finding>[]): readonly OnNode<Finding>[] {
  return mergeFindings(lists).map(({ Nodes, ...one }) => ({
    ...one,
    Node: reportersText({ Nodes }, lists.length),
  }));
}

/** Advice is printed below the table, because it would make the rows too wide for a terminal. */
function adviceLines(findings: readonly Finding[]): readonly OutputLine[] {
  const sections = Map.groupBy(
    findings.filter(({ Advice }) => Advice !== ""),
    ({ Level }) => (Level === "problem" || Level === "warning" ? "What to do:" : "For your information:"),
  );
  return [...sections]
    .flatMap(([title, some]) => [
      "",
      title,
      ...new Set(some.map(({ Check, Advice }) => `${Check}: ${Advice}`)),
    ])
    .map((text) => ({ text }));
}

/** Falls back to local checks if the daemon is down, since a host problem may be the cause. */
async function findingsOf(context: CliContext): Promise<readonly Finding[]> {
  try {
    return await context.client.doctor();
  } catch (error) {
    if (context.isRemote || process.platform !== "linux") throw error;
    if (isWeftError(error, "DAEMON_FORBIDDEN"))
      return [...(await localFindings()), finding("daemon/forbidden", "", { error: error.message })];
    if (!isWeftError(error, "DAEMON_UNREACHABLE")) throw error;
    return [...(await localFindings()), finding("daemon/not-running", "", { socket: context.socketPath })];
  }
}

async function localFindings(): Promise<readonly Finding[]> {
  const { programFindings, runChecks } = await import("../framework/api-checks.ts");
  // The import is part of the check, because it fails if the native modules can't be loaded.
  const examineHost = async () => (await import("../../daemon/index.ts")).examineHost();
  return runChecks({ programs: programFindings, "kernel, network and cgroups": examineHost }, errorLine);
}
