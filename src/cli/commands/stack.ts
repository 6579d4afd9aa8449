import { type Command, Option } from "commander";
import type { Filters, StackChange } from "../../api/index.ts";
import { stackLabel } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError, UsageError } from "../failures.ts";
import {
  addColumnFilter,
  addListingOptions,
  filteredByColumns,
  type Listing,
  type ListingOptions,
  listingRenderer,
  withFilter,
} from "../text/listing.ts";
import { serviceListing } from "./service.ts";
import { addTaskListOptions, taskListing } from "./tasks.ts";
import { addWaitOptions, type WaitOptions, waitForServices } from "./wait-for-services.ts";

/** `weft stack …`. */
export function stackCommand(command: Command, context: CliContext): void {
  deployCommand(command.command("deploy").alias("up"), context);
  listCommand(command.command("ls").alias("list"), context);
  servicesCommand(command.command("services"), context);
  tasksCommand(command.command("ps"), context);
  removeCommand(command.command("rm").aliases(["remove", "down"]), context);
}

interface DeployOptions extends WaitOptions {
  readonly composeFile?: string;
  readonly prune?: boolean;
}

function deployCommand(command: Command, context: CliContext): void {
  addWaitOptions(command)
    .description("Create or update the networks and services of a Compose file")
    .argument("<stack>", "Name, with which the names of the services begin")
    .option("-c, --compose-file <file>", "Compose file, or - for stdin (default: compose.yaml)", onlyFile)
    .option("--prune", "Remove the stack's services that are not in the file")
    .action(async (name: string, options: DeployOptions) => {
      const { readComposeFile } = await import("../compose/index.ts"); // other commands start sooner without a parser of YAML
      const { spec, warnings, errors } = await readComposeFile(
        options.composeFile ?? "compose.yaml",
        name,
        context.environment,
      );
      await context.printWarnings(warnings);
      for (const error of errors) await context.printError(error);
      if (errors.length > 0) throw new ExitError(1);
      await printChanges(context, await context.client.deployStack(name, { ...spec, Prune: options.prune }));
      await waitForServices(
        context,
        spec.Services.map(({ Name }) => Name),
        options,
      );
    });
}

function onlyFile(file: string, former: string | undefined): string {
  if (former === undefined) return file;
  throw new UsageError("weft reads only one Compose file: merge the files with `docker stack config`");
}

const stackListing: Listing<{ readonly Name: string; readonly Services: number }> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Services", header: "SERVICES", value: ({ Services }) => String(Services) },
  ],
  shown: ["Name", "Services"],
};

function listCommand(command: Command, context: CliContext): void {
  addColumnFilter(command, stackListing, "-f, --filter <key=value>")
    .description("List the stacks")
    .option("--format <format>", "json, or a template such as '{{.Name}}'")
    .action(async (options: ListingOptions) => {
      const render = listingRenderer(stackListing, options);
      const filters = { label: [stackLabel] };
      const ofServices = (await context.client.services({ filters })).flatMap(
        ({ Spec }) => Spec.Labels[stackLabel] ?? [],
      );
      const ofNetworks = (await context.client.networks({ filters })).flatMap(
        ({ Labels }) => Labels[stackLabel] ?? [],
      );
      const stacks = [...new Set([...ofServices, ...ofNetworks])]
        .sort()
        .map((Name) => ({ Name, Services: ofServices.filter((name) => name === Name).length }));
      await context.print(
        render(await filteredByColumns(stackListing, stacks, options), context.environment.now()),
      );
    });
}

function servicesCommand(command: Command, context: CliContext): void {
  addListingOptions(command, "id, name, label or mode")
    .description("List the services of a stack")
    .argument("<stack>", "Name")
    .action((name: string, options: ListingOptions) =>
      printParts(context, name, serviceListing, options, (filters) => context.client.services({ filters })),
    );
}

function tasksCommand(command: Command, context: CliContext): void {
  addTaskListOptions(command)
    .description("List the tasks of a stack")
    .argument("<stack>", "Name")
    .action((name: string, options: ListingOptions) =>
      printParts(context, name, taskListing, options, (filters) => context.client.clusterTasks({ filters })),
    );
}

/** Prints the items of a stack that pass the user's filters. */
async function printParts<Item>(
  context: CliContext,
  stack: string,
  listing: Listing<Item>,
  options: ListingOptions,
  find: (filters: Filters) => Promise<readonly Item[]>,
): Promise<void> {
  const render = listingRenderer(listing, options);
  const label = [`${stackLabel}=${stack}`];
  const services = await context.client.services({ filters: { label } });
  if (services.length === 0) throw new ExitError(1, `nothing found in stack: ${stack}`); // Docker's words
  await context.print(render(await find(withFilter(options, "label", label)), context.environment.now()));
  await context.printWarnings(services.flatMap(({ ClosedPorts }) => ClosedPorts));
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Remove stacks with their services, tasks and networks")
    .argument("<stack...>", "Names")
    .addOption(new Option("-d, --detach").hideHelp()) // Docker's users write --detach=false, which is what weft does
    .action((names: readonly string[], { detach }: WaitOptions) => {
      if (detach === true)
        throw new UsageError(
          "weft stack rm always waits for the tasks, and then removes the networks: leave --detach out",
        );
      return context.forEach(names, async (name) =>
        printChanges(context, await context.client.removeStack(name)),
      );
    });
}

async function printChanges(context: CliContext, changes: readonly StackChange[]): Promise<void> {
  await context.print(changes.map(({ Kind, Name, Action }) => `${Kind} ${Name} ${Action}\n`).join(""));
  await context.printWarnings(changes.flatMap(({ Warnings = [] }) => Warnings));
}
