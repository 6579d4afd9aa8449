import { type Command, InvalidArgumentError } from "commander";
import type { Node, NodeRole, NodeUpdate } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import {
  addFieldOptions,
  commandPath,
  type FieldsOf,
  flag,
  keyValues,
  list,
  type OptionsFor,
  text,
} from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  printListing,
  withFilter,
} from "../text/listing.ts";
import { warnAboutQuorum } from "./cluster.ts";
import { defineInspect } from "./inspect.ts";
import { nodeAddCommand } from "./node-add.ts";
import { nodeActivateCommand, nodeDrainCommand } from "./node-maintenance.ts";
import { nodePingCommand } from "./node-ping.ts";
import { nodeUpgradeCommand } from "./node-upgrade.ts";
import { addTaskListOptions, taskListing } from "./tasks.ts";

export function nodeCommand(command: Command, context: CliContext): void {
  nodeAddCommand(command.command("add"), context);
  nodeUpgradeCommand(command.command("upgrade"), context);
  listCommand(command.command("ls").alias("list"), context);
  tasksCommand(command.command("ps"), context);
  nodePingCommand(command.command("ping"), context);
  defineInspect(command.command("inspect"), context, "node")
    .description("Show node details as JSON")
    .argument("<node...>", 'Hostnames or IDs, or "self" for this node');
  updateCommand(command.command("update"), context);
  nodeDrainCommand(command.command("drain"), context);
  nodeActivateCommand(command.command("activate"), context);
  roleCommand(command.command("promote"), context, "manager");
  roleCommand(command.command("demote").option("-f, --force", forceHelp), context, "worker");
  removeCommand(command.command("rm").alias("remove"), context);
}

const listing: Listing<Node> = {
  columns: [
    { name: "ID", header: "ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Hostname", header: "HOSTNAME", value: ({ Hostname }) => Hostname },
    { name: "Status", header: "STATUS", value: ({ Status }) => Status },
    { name: "Availability", header: "AVAILABILITY", value: ({ Availability }) => Availability },
    { name: "Role", header: "ROLE", value: ({ Role }) => Role },
    { name: "Address", header: "ADDRESS", value: ({ Address }) => Address },
    { name: "Endpoint", header: "ENDPOINT", value: ({ Wireguard }) => Wireguard?.Endpoint ?? "" },
    { name: "Path", header: "PATH", value: ({ Wireguard }) => Wireguard?.Path ?? "" },
    { name: "Relay", header: "RELAY", value: ({ Wireguard }) => (Wireguard ? String(Wireguard.Relay) : "") },
    { name: "Version", header: "VERSION", value: ({ Version }) => Version },
    { name: "EtcdVersion", header: "ETCD", value: ({ EtcdVersion = "" }) => EtcdVersion },
    { name: "Self", header: "SELF", value: ({ Self }) => String(Self) },
    { name: "Message", header: "MESSAGE", value: ({ Message }) => Message },
    { name: "Labels", header: "LABELS", value: ({ Labels }) => labelsText(Labels) },
    { name: "JoinedAt", header: "JOINED AT", value: ({ Joined }) => Joined },
  ],
  shown: [
    "ID",
    "Hostname",
    "Status",
    "Availability",
    "Role",
    "Address",
    "Endpoint",
    "Path",
    "EtcdVersion",
    "Self",
    "Message",
  ],
  hiddenIfEmpty: ["Endpoint", "Path", "EtcdVersion"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

function listCommand(command: Command, context: CliContext): void {
  addListingOptions(command, "id, name, label, role, status or availability")
    .description("List nodes in the cluster")
    .action((options: ListingOptions) => printListing(context, listing, options, context.client.nodes));
}

function tasksCommand(command: Command, context: CliContext): void {
  addTaskListOptions(command)
    .description("List tasks on one or more nodes")
    .argument("[node...]", "Hostnames or IDs (default: this host)")
    .action(async (names: readonly string[], options: ListingOptions) => {
      const filters = withFilter(options, "node", names.length === 0 ? ["self"] : names);
      await printListing(context, taskListing, options, () => context.client.clusterTasks({ filters }));
    });
}

const forceHelp = "Stop relaying even if other nodes may depend on this relay";

/** Options for `weft node update`, keyed by API request field. */
const updateOptions = {
  Hostname: text("--hostname <name>", "Rename the node, for example after its host was renamed"),
  Availability: {
    flags: "--availability <availability>",
    help: "Node availability: active, pause (no new tasks) or drain (no tasks)",
    parse: (text) => {
      if (text === "active" || text === "pause" || text === "drain") return text;
      throw new InvalidArgumentError("Must be active, pause or drain.");
    },
  },
  Role: {
    flags: "--role <role>",
    help: "Node role: worker or manager (same as demote or promote)",
    parse: (text) => {
      if (text === "worker" || text === "manager") return text;
      throw new InvalidArgumentError("Must be worker or manager.");
    },
  },
  Relay: [
    flag("--relay", "Use this worker as a WireGuard relay (it can read and forge relayed traffic)"),
    flag("--no-relay", "Stop using this worker as a relay"),
  ],
  Force: flag("-f, --force", forceHelp),
  Labels: keyValues("--label-add <key=value>", "Add or change a label"),
  RemovedLabels: list("--label-rm <key>", "Remove a label"),
} satisfies OptionsFor<NodeUpdate>;

function updateCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", updateOptions)
    .description("Update a node's availability, role, labels or name")
    .argument("<node>", "Hostname or ID")
    .action(async (node: string, changes: FieldsOf<typeof updateOptions>) => {
      if (Object.keys(changes).every((field) => field === "Force"))
        throw new UsageError(`no changes specified. See \`${commandPath(command)} --help\``);
      const stranded =
        changes.Availability === "drain"
          ? await strandedServices(context, node, "the node is active again or you run weft volume move")
          : [];
      await context.client.updateNode(node, changes);
      await context.print(`${node}\n`);
      await context.printWarnings(stranded);
      if (changes.Role !== undefined) await warnAboutQuorum(context);
    });
}

function roleCommand(command: Command, context: CliContext, Role: NodeRole): void {
  command
    .description(`${Role === "manager" ? "Promote" : "Demote"} nodes to ${Role}s`)
    .argument("<node...>", "Hostnames or IDs")
    .action(async (names: readonly string[], { force }: { readonly force?: true }) => {
      await context.changeEach(names, (name) =>
        context.client.updateNode(name, { Role, ...(force && { Force: true }) }),
      );
      await warnAboutQuorum(context);
    });
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Remove nodes from the cluster")
    .argument("<node...>", "Hostnames or IDs")
    .option(
      "-f, --force",
      "Confirm that the host is off, and remove it even if it is not down or is a required relay",
    )
    .action(async (names: readonly string[], { force = false }: { readonly force?: boolean }) => {
      await context.forEach(names, async (name) => {
        const stranded = await strandedServices(
          context,
          name,
          "you restore the data on another node and run weft volume release",
        );
        await context.client.removeNode(name, { force });
        await context.print(`${name}\n`);
        await context.printWarnings(stranded);
      });
    });
}

/** Returns a warning for each service whose tasks are pinned to the node by a local volume or directory. */
async function strandedServices(
  { client }: CliContext,
  node: string,
  remedy: string,
): Promise<readonly string[]> {
  const { Id, Hostname } = await client.node(node);
  return (await client.services()).flatMap(({ Spec: { Name }, BoundNodes: { [Id]: sources } }) => {
    if (sources === undefined) return [];
    const directory = sources.find((source) => source.startsWith("/"));
    return directory === undefined
      ? `service ${Name} cannot move off ${Hostname} because volume ${sources.join(", ")} is stored there. The affected tasks will stay down until ${remedy}`
      : `service ${Name} cannot move off ${Hostname} because directory ${directory} is stored there. The affected tasks will stay down, and weft service ps ${Name} shows how to start them`;
  });
}
