import type { Command } from "commander";
import type {
  Capacity,
  Engine,
  Network,
  Node,
  Problem,
  Service,
  Usage,
  VolumeMoveProgress,
} from "../../api/index.ts";
import { percentUsed, replicasText } from "../../api/status/index.ts";
import { byteSizeText, isWeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import type { OutputLine } from "../messages/color.ts";
import { ExitError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";
import { alignColumns } from "../text/listing.ts";
import { problemLines, reportersText } from "../text/problem-lines.ts";
import { addFormatOption, objectRenderer } from "../text/template.ts";
import { itemsOf, type OnNode } from "./all-nodes.ts";
import { portsText } from "./tasks.ts";
import { moveStepText } from "./volume-data.ts";

/** The data shown by `weft status`. `Scope` indicates whether it covers the whole cluster. */
interface Status {
  readonly Scope: "cluster" | "node" | "host";
  readonly Problems: readonly OnNode<Problem>[];
  readonly Nodes: readonly Node[];
  readonly Capacity: readonly OnNode<Capacity>[];
  readonly Engines: readonly OnNode<Engine>[];
  readonly Networks: readonly Network[];
  readonly Services: readonly Service[];
  readonly Moves: readonly VolumeMoveProgress[];
  /** The running deploys. */
  readonly Deploys: readonly Problem[];
}

/** Row limit per table, so that the output fits on one screen. */
const maxRows = 12;

export function statusCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .addHelpText(
      "after",
      "\nOn a manager, covers all nodes. Exits with code 1 if there is a problem. Lists what the\nnodes already know: to test a host now, run weft doctor.",
    )
    .action(async ({ format }: { readonly format?: string }) => {
      const render = objectRenderer<Status>(format, () => "");
      const status = await readStatus(context);
      if (format === undefined) await context.printLines(statusLines(status, context.environment.now()));
      else await context.print(render(status));
      if (status.Problems.some(({ Level }) => Level === "problem")) throw new ExitError(1);
    });
}

async function readStatus({ client }: CliContext): Promise<Status> {
  const [all, networks, scoped] = await Promise.all([
    client.problems(),
    client.networks(),
    readScope(client),
  ]);
  const nodeOf = (one: Problem) =>
    scoped.Scope === "cluster" ? reportersText(one, scoped.Nodes.length) : "";
  return {
    Problems: all.filter(({ Level }) => Level !== "note").map((one) => ({ ...one, Node: nodeOf(one) })),
    ...scoped,
    Networks: networks.filter(({ Driver }) => Driver !== "host" && Driver !== "null"),
    Deploys: all.filter(({ Reason }) => Reason === "deploy/running"),
  };
}

/** Reads the whole cluster if this host is a manager, and otherwise the host. */
async function readScope(
  client: CliContext["client"],
): Promise<Omit<Status, "Problems" | "Networks" | "Deploys">> {
  try {
    const [Nodes, Services, Moves, engines, capacity] = await Promise.all([
      client.nodes(),
      client.services(),
      client.volumeMoves(),
      client.clusterEngines(),
      client.clusterCapacity(),
    ]);
    return {
      Scope: "cluster",
      Nodes,
      Capacity: itemsOf(capacity),
      Engines: itemsOf(engines),
      Services,
      Moves,
    };
  } catch (error) {
    const isStandalone = isWeftError(error, "NOT_IN_CLUSTER");
    const codes = ["NOT_A_MANAGER", "NO_QUORUM", "NODE_CLONED", "UPGRADE_PENDING", "SCHEMA_NEWER"] as const;
    if (!isStandalone && !codes.some((code) => isWeftError(error, code))) throw error;
    const [engines, capacity] = await Promise.all([client.engines(), client.capacity()]);
    const here = <Item>(Items: readonly Item[]) => itemsOf([{ Node: "", Items: [...Items] }]);
    const Scope = isStandalone ? "host" : "node";
    return { Scope, Nodes: [], Capacity: here([capacity]), Engines: here(engines), Services: [], Moves: [] };
  }
}

function statusLines(
  { Scope, Problems, Nodes, Capacity, Engines, Networks, Services, Moves, Deploys }: Status,
  now: number,
): readonly OutputLine[] {
  const enginesOn = (node: string) =>
    Engines.filter(({ Node }) => Node === node)
      .map(({ Name, Version }) => `${Name} ${Version}`.trim())
      .join(", ");
  const nodes = Nodes.toSorted((a, b) => Number(b.Message !== "") - Number(a.Message !== ""));
  const services = Services.toSorted((a, b) => Number(a.Converged) - Number(b.Converged));
  return [
    ...(Problems.length === 0 ? [{ text: "No problems found.", level: "ok" } as const] : []),
    ...problemLines(Problems.slice(0, maxRows), Nodes, now),
    ...overflowLine(Problems.length, "weft status --format json"),
    ...Deploys.flatMap(({ Check, Found, Advice }) =>
      ["", `${Check}: ${Found}`, `  ${Advice}`].map((text) => ({ text })),
    ),
    ...Moves.flatMap(moveLines),
    ...table(
      ["NODE", "STATUS", "ROLE", "AVAILABILITY", "ADDRESS", "MEMORY", "DISK", "ENGINES"],
      nodes.map(({ Hostname, Status, Role, Availability, Address }) => [
        Hostname,
        Status,
        Role,
        Availability,
        Address,
        ...capacityCells(Capacity.find(({ Node }) => Node === Hostname)),
        enginesOn(Hostname),
      ]),
      "weft node ls",
    ),
    ...table(["MEMORY", "DISK"], Scope === "cluster" ? [] : Capacity.map(capacityCells), "weft metrics"),
    ...table(
      ["ENGINE", "VERSION"],
      Scope === "cluster" ? [] : Engines.map(({ Name, Version }) => [Name, Version]),
      "weft engine ls",
    ),
    ...table(
      ["NETWORK", "DRIVER", "SUBNETS"],
      Networks.map(({ Name, Driver, IPAM }) => [
        Name,
        Driver,
        IPAM.Config.map(({ Subnet }) => Subnet).join(", "),
      ]),
      "weft network ls",
    ),
    ...table(
      ["SERVICE", "REPLICAS", "PORTS", "UPDATE"],
      services.map((service) => [
        service.Spec.Name,
        replicasText(service),
        portsText(service.Spec.Ports),
        service.UpdateStatus?.State ?? "",
      ]),
      "weft service ls",
    ),
    ...(Scope === "node"
      ? [
          { text: "" },
          {
            text: "Showing this node only. To see the whole cluster, run weft status on a manager with quorum.",
          },
        ]
      : []),
  ];
}

/** Formats the usage of a node's memory and its fullest disk, such as `38% of 4.1GB`. */
function capacityCells(capacity: Capacity | undefined): readonly string[] {
  const disks = capacity?.Disks.map(({ Bytes }) => Bytes) ?? [];
  const [fullest] = disks.sort((a, b) => percentUsed(b) - percentUsed(a));
  const text = (usage: Usage | undefined) =>
    usage === undefined ? "--" : `${percentUsed(usage)}% of ${byteSizeText(usage.Used + usage.Available)}`;
  return [text(capacity?.Memory), text(fullest)];
}

function moveLines(move: VolumeMoveProgress): readonly OutputLine[] {
  const { Volumes, Services, From, To, Copy } = move;
  const isOutage = Copy !== undefined && Services.length > 0;
  return [
    "",
    `Moving ${Volumes.join(", ")} from ${From} to ${To}: ${moveStepText(move)}`,
    ...(isOutage ? [`  Down until the move ends: ${Services.join(", ")}`] : []),
    "  To cancel, run weft volume move --cancel",
  ].map((text) => ({ text }));
}

function table(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  command: string,
): readonly OutputLine[] {
  if (rows.length === 0) return [];
  const cells = [header, ...rows.slice(0, maxRows)].map((row) => row.map((cell) => printable(cell)));
  return [
    ...["", ...alignColumns(cells).trimEnd().split("\n")].map((text) => ({ text })),
    ...overflowLine(rows.length, command),
  ];
}

function overflowLine(count: number, command: string): readonly OutputLine[] {
  return count > maxRows ? [{ text: `and ${count - maxRows} more (see ${command})` }] : [];
}
