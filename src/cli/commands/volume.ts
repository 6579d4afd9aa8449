import { type Command, Option } from "commander";
import type { ClusterVolume, Filters, Volume, VolumeReleaseRequest } from "../../api/index.ts";
import { shortTaskName } from "../../api/status/index.ts";
import { isWeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { collectFilters, collectKeyValues, collectPairs } from "../framework/weft-command.ts";
import { ExitError } from "../messages/failures.ts";
import {
  addListingOptions,
  type Listing,
  type ListingOptions,
  labelsText,
  listingRenderer,
  printListing,
} from "../text/listing.ts";
import { allNodesOption, failIfIncomplete, itemsOf, withNodeColumn } from "./all-nodes.ts";
import { defineInspect } from "./inspect.ts";
import { exportCommand, importCommand, moveCommand } from "./volume-data.ts";

export function volumeCommand(command: Command, context: CliContext): void {
  createCommand(command.command("create"), context);
  listCommand(command.command("ls").alias("list"), context);
  defineInspect(command.command("inspect"), context, "volume")
    .description("Print volume details as JSON")
    .argument("<volume...>", "Names");
  removeCommand(command.command("rm").alias("remove"), context);
  pruneCommand(command.command("prune"), context);
  exportCommand(command.command("export"), context);
  importCommand(command.command("import"), context);
  moveCommand(command.command("move"), context);
  releaseCommand(command.command("release"), context);
}

interface CreateOptions {
  readonly opt?: Record<string, string>;
  readonly label?: Record<string, string>;
}

function createCommand(command: Command, context: CliContext): void {
  command
    .description("Create a volume on this host")
    .argument("<name>", "Name")
    .option("-o, --opt <key=value>", "Set a mount option: type, device or o", collectPairs)
    .option("--label <key=value>", "Add a label", collectKeyValues)
    .addOption(new Option("-d, --driver <name>").choices(["local"]).hideHelp())
    .addHelpText("after", examples)
    .action(async (Name: string, { opt: Options, label: Labels }: CreateOptions) => {
      await context.client.createVolume({ Name, Options, Labels });
      await context.print(`${Name}\n`);
    });
}

const examples = `
Examples:
  weft volume create data
  weft volume create -o type=none -o o=bind -o device=/srv/data data
  weft volume create -o type=tmpfs -o o=size=100m -o device=tmpfs cache
  weft volume create -o type=nfs -o o=addr=nas,vers=4 -o device=:/export shared`;

const listing: Listing<Volume> = {
  columns: [
    { name: "Driver", header: "DRIVER", value: ({ Driver }) => Driver },
    { name: "Name", header: "VOLUME NAME", value: ({ Name }) => Name },
    { name: "UsedBy", header: "USED BY", value: ({ UsedBy }) => UsedBy.join(",") },
    { name: "Mountpoint", header: "MOUNTPOINT", value: ({ Mountpoint }) => Mountpoint },
    { name: "Labels", header: "LABELS", value: ({ Labels }) => labelsText(Labels) },
  ],
  shown: ["Driver", "Name", "UsedBy"],
  id: ({ Name }) => Name,
};

const clusterListing = withNodeColumn<ClusterVolume>({
  columns: [
    { name: "Name", header: "VOLUME NAME", value: ({ Name }) => Name },
    { name: "Engine", header: "ENGINE", value: ({ Engine }) => Engine },
    { name: "Status", header: "STATUS", value: ({ Status }) => Status },
    { name: "BoundTo", header: "BOUND TO", value: ({ BoundTo }) => BoundTo.join(",") },
    {
      name: "UsedBy",
      header: "USED BY",
      value: ({ UsedBy }) => [...new Set(UsedBy.map(shortTaskName))].join(","),
    },
    { name: "Labels", header: "LABELS", value: ({ Labels }) => labelsText(Labels) },
  ],
  shown: ["Name", "Engine", "Status", "BoundTo", "UsedBy"],
  id: ({ Name }) => Name,
});

function listCommand(command: Command, context: CliContext): void {
  addListingOptions(command, "name, label or dangling")
    .description("List volumes on this host")
    .option(...allNodesOption)
    .action(async (options: ListingOptions & { readonly allNodes?: boolean }) => {
      if (options.allNodes === true) {
        const render = listingRenderer(clusterListing, options);
        const lists = await context.client.clusterVolumes({ filters: options.filter });
        await context.print(render(itemsOf(lists), context.environment.now()));
        return failIfIncomplete(context, lists);
      }
      await printListing(context, listing, options, context.client.volumes);
    });
}

interface RemoveOptions {
  readonly force?: boolean;
  readonly node?: string;
  readonly release?: boolean;
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Remove volumes and their data")
    .argument("<volume...>", "Names")
    .option("-f, --force", "Do not fail if a volume does not exist")
    .option("--node <node>", "Remove from this node, including Docker and Podman volumes")
    .option(
      "--release",
      "Remove a volume even if it holds a service's data, so that the service starts empty",
    )
    .action((names: readonly string[], { force = false, node: Node, release: Release }: RemoveOptions) =>
      context.changeEach(names, async (name) => {
        const { client } = context;
        const removal =
          (Node ?? Release) === undefined
            ? client.removeVolume(name)
            : client.removeNodeVolume(name, { Node, Release });
        await removal.catch((error: unknown) => {
          if (!force || !isWeftError(error, "VOLUME_NOT_FOUND")) throw error;
        });
      }),
    );
}

function releaseCommand(command: Command, context: CliContext): void {
  command
    .description("Unbind volumes from their node so tasks can run elsewhere (no data is moved or deleted)")
    .argument("<volume...>", "Names")
    .option("--node <node>", "Node to release, if the volume is bound to several")
    .option("--to <node>", "Node whose copy of the volume to use, if there are several")
    .option("-f, --force", "Confirm that the volume's unreachable host is powered off")
    .action((names: readonly string[], { node, to, force }: VolumeReleaseRequest) =>
      context.forEach(names, async (name) => {
        const { Node, Copies, ReleasedCopies, Directory } = await context.client.releaseVolume(name, {
          node,
          to,
          force,
        });
        if (Directory !== undefined)
          return context.print(
            `Released ${Directory} on ${Node}. Copy it to a manager and run weft stack deploy there.\n`,
          );
        const outcome =
          Copies.length === 0
            ? "Tasks will start with an empty volume on a node that has no copy"
            : `Tasks will use the copy on ${Copies.join(", ")}`;
        await context.print(`Released volume ${name} from ${Node}. ${outcome}.\n`);
        if (ReleasedCopies.length > 0)
          await context.print(
            `Old data remains on ${ReleasedCopies.join(", ")}. Tasks reuse it if no other node can run them, so remove it when you no longer need it.\n`,
          );
      }),
    );
}

interface PruneOptions {
  readonly all?: boolean;
  readonly force?: boolean;
  readonly filter?: Filters;
}

function pruneCommand(command: Command, context: CliContext): void {
  command
    .description("Remove unused volumes and their data")
    .option("-a, --all", "Include named volumes (kept by default, as in Docker)")
    .option("-f, --force", "Do not ask for confirmation")
    .option("--filter <key=value>", "Filter by name or label", collectFilters)
    .action(async ({ all = false, force = false, filter: filters }: PruneOptions) => {
      // Scripts written for Docker expect a plain prune to keep named volumes.
      if (!all)
        return context.printWarnings([
          "nothing to prune: anonymous volumes are removed with their containers. Use --all to remove unused named volumes",
        ]);
      if (!force && !(await context.confirm("This will remove all unused volumes and their data.")))
        throw new ExitError(1, "volume prune has been cancelled");
      const { VolumesDeleted: names } = await context.client.pruneVolumes({ all, filters });
      if (names.length > 0)
        await context.print(`Deleted Volumes:\n${names.map((name) => `${name}\n`).join("")}`);
    });
}
