import type { Command } from "commander";
import type { Filters, Network } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { addFieldOptions, collectFilters, type FieldsOf, markPlannable } from "../framework/weft-command.ts";
import { ExitError } from "../messages/failures.ts";
import { endpointOptions } from "../options/network-attachment.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  listingRenderer,
} from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";
import { printObjects } from "./inspect.ts";
import { networkCreateCommand } from "./network-create.ts";

export function networkCommand(command: Command, context: CliContext): void {
  networkCreateCommand(command.command("create"), context);
  listCommand(command.command("ls").alias("list"), context);
  inspectCommand(command.command("inspect"), context);
  connectCommand(command.command("connect"), context);
  disconnectCommand(command.command("disconnect"), context);
  exposeCommand(command.command("expose"), context);
  unexposeCommand(command.command("unexpose"), context);
  removeCommand(command.command("rm").alias("remove"), context);
  pruneCommand(command.command("prune"), context);
}

const listing: Listing<Network> = {
  columns: [
    { name: "ID", header: "NETWORK ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Driver", header: "DRIVER", value: ({ Driver }) => Driver },
    {
      name: "Scope",
      header: "SCOPE",
      value: ({ Scope, UnavailableReason }) =>
        UnavailableReason === undefined ? Scope : `${Scope}, not on this node`,
    },
    { name: "IPv4", header: "IPV4", value: ({ EnableIPv4 }) => String(EnableIPv4) },
    { name: "IPv6", header: "IPV6", value: ({ EnableIPv6 }) => String(EnableIPv6) },
    { name: "Internal", header: "INTERNAL", value: ({ Internal }) => String(Internal) },
    { name: "Exposed", header: "EXPOSED", value: ({ Exposed = false }) => String(Exposed) },
    { name: "Labels", header: "LABELS", value: ({ Labels }) => labelsText(Labels) },
    { name: "CreatedAt", header: "CREATED AT", value: ({ Created }) => Created },
  ],
  shown: ["ID", "Name", "Driver", "Scope"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

function listCommand(command: Command, context: CliContext): void {
  addListingOptions(command, "name, id, driver, type, label, scope or dangling")
    .description("List networks")
    .action(async (options: ListingOptions) => {
      const plain = listingRenderer(listing, options);
      const wide = listingRenderer({ ...listing, shown: [...listing.shown, "Exposed"] }, options);
      const networks = await context.client.networks({ filters: options.filter });
      const render = networks.some(({ Exposed }) => Exposed) ? wide : plain; // default to Docker's columns
      await context.print(render(networks, context.environment.now()));
    });
}

interface InspectOptions {
  readonly format?: string;
  readonly verbose?: boolean;
}

function inspectCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .description("Show network details as JSON")
    .argument("<network...>", "Names or IDs")
    .option(
      "-v, --verbose",
      "Include the host interface, free addresses, services and endpoints on all nodes",
    )
    .action(async (names: readonly string[], { format, verbose = false }: InspectOptions) => {
      await printObjects(context, names, format, (name) => context.client.network(name, { verbose }));
    });
}

function connectCommand(command: Command, context: CliContext): void {
  addFieldOptions(markPlannable(command), context.environment, "Options:", endpointOptions)
    .description("Connect a container to a network")
    .argument("<network>", "Name or ID")
    .argument("<container>", "Name or ID")
    .action(async (network: string, container: string, fields: FieldsOf<typeof endpointOptions>) => {
      await context.client.connect(network, { Container: container, ...fields });
    });
}

function disconnectCommand(command: Command, context: CliContext): void {
  markPlannable(command)
    .description("Disconnect a container from a network")
    .argument("<network>", "Name or ID")
    .argument("<container>", "Name or ID")
    .option("-f, --force", "Do not fail if the container does not exist")
    .action(async (network: string, container: string, { force = false }: { readonly force?: boolean }) => {
      await context.client.disconnect(network, { Container: container, Force: force });
    });
}

function exposeCommand(command: Command, context: CliContext): void {
  markPlannable(command)
    .description("Expose a network's DNS names and VIPs to this host")
    .argument("<network...>", "Names or IDs")
    .addHelpText("after", exposeHelp)
    .action(async (names: readonly string[]) => {
      const printed = new Set<string>();
      await context.forEach(names, async (name) => {
        const { Domain, Warnings } = await context.client.exposeNetwork(name);
        await context.printWarnings(Warnings.filter((warning) => !printed.has(warning)));
        for (const warning of Warnings) printed.add(warning);
        await context.print(`${Domain}\n`);
      });
    });
}

const exposeHelp = `
Containers and services on an exposed network resolve as NAME.NETWORK.weft.internal on this host.
weft registers the domain with systemd-resolved, or prints a line to add to your dnsmasq config.

Example:
  weft network expose app && curl http://web.app.weft.internal/`;

function unexposeCommand(command: Command, context: CliContext): void {
  markPlannable(command)
    .description("Stop exposing a network's DNS names and VIPs to this host")
    .argument("<network...>", "Names or IDs")
    .action((names: readonly string[]) =>
      context.changeEach(names, (name) => context.client.unexposeNetwork(name)),
    );
}

function removeCommand(command: Command, context: CliContext): void {
  markPlannable(command)
    .description("Remove networks")
    .argument("<network...>", "Names or IDs")
    .option("-f, --force", "Remove an overlay network even if an unreachable node may be using it")
    .action((names: readonly string[], { force = false }: { readonly force?: boolean }) =>
      context.changeEach(names, (name) => context.client.removeNetwork(name, { force })),
    );
}

interface PruneOptions {
  readonly force?: boolean;
  readonly filter?: Filters;
}

function pruneCommand(command: Command, context: CliContext): void {
  markPlannable(command)
    .description("Remove all unused networks")
    .option("-f, --force", "Do not ask for confirmation")
    .option("--filter <key=value>", "Filter by label, label! or until", collectFilters)
    .action(async ({ force = false, filter = {} }: PruneOptions) => {
      const isConfirmed =
        force ||
        context.isPlanning ||
        (await context.confirm("This will remove all networks not used by a container."));
      if (!isConfirmed) throw new ExitError(1, "network prune has been cancelled");
      const { NetworksDeleted: names } = await context.client.pruneNetworks({ filters: filter });
      if (names.length > 0)
        await context.print(`Deleted Networks:\n${names.map((name) => `${name}\n`).join("")}`);
    });
}
