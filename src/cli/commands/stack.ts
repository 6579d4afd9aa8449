import type { Command } from "commander";
import type { Service, StackChange } from "../../api/index.ts";
import { stackLabel } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError, UsageError } from "../failures.ts";
import { type Listing, type ListingOptions, listingRenderer } from "../text/listing.ts";
import {
  addDetachOption,
  type DetachOption,
  serviceListing,
  taskListing,
  waitForService,
} from "./service.ts";

/** `weft stack …`. */
export function stackCommand(command: Command, context: CliContext): void {
  deployCommand(command.command("deploy").alias("up"), context);
  listCommand(command.command("ls").alias("list"), context);
  partsCommand(
    command.command("services").description("List the services of a stack"),
    context,
    serviceListing,
    async (service) => [service],
  );
  partsCommand(
    command.command("ps").description("List the tasks of a stack"),
    context,
    taskListing,
    ({ Id }) => context.client.tasks(Id),
  );
  removeCommand(command.command("rm").aliases(["remove", "down"]), context);
}

interface DeployOptions extends DetachOption {
  readonly composeFile?: string;
  readonly prune?: boolean;
}

function deployCommand(command: Command, context: CliContext): void {
  addDetachOption(command)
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
      for (const { Name } of spec.Services) await waitForService(context, Name, options);
    });
}

function onlyFile(file: string, former: string | undefined): string {
  if (former === undefined) return file;
  throw new UsageError("weft reads only one Compose file: merge the files with `docker stack config`");
}

const formatHelp = "json, or a template such as '{{.Name}}'";

const stackListing: Listing<{ readonly Name: string; readonly Services: number }> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Services", header: "SERVICES", value: ({ Services }) => String(Services) },
  ],
  shown: ["Name", "Services"],
};

function listCommand(command: Command, context: CliContext): void {
  command
    .description("List the stacks")
    .option("--format <format>", formatHelp)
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
      await context.print(render(stacks, context.environment.now()));
    });
}

/** Makes `command` list something for each service of a stack. */
function partsCommand<Item>(
  command: Command,
  context: CliContext,
  listing: Listing<Item>,
  itemsOf: (service: Service) => Promise<readonly Item[]>,
): void {
  command
    .argument("<stack>", "Name")
    .option("--format <format>", formatHelp)
    .option("-q, --quiet", "Print only IDs")
    .option("--no-trunc", "Do not shorten values")
    .action(async (name: string, options: ListingOptions) => {
      const render = listingRenderer(listing, options);
      const services = await context.client.services({ filters: { label: [`${stackLabel}=${name}`] } });
      if (services.length === 0) throw new ExitError(1, `nothing found in stack: ${name}`); // Docker's words
      const items: Item[] = [];
      for (const service of services) items.push(...(await itemsOf(service)));
      await context.print(render(items, context.environment.now()));
      await context.printWarnings(services.flatMap(({ ClosedPorts }) => ClosedPorts));
    });
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Remove stacks with their services, tasks and networks")
    .argument("<stack...>", "Names")
    .action((names: readonly string[]) =>
      context.forEach(names, async (name) => printChanges(context, await context.client.removeStack(name))),
    );
}

function printChanges(context: CliContext, changes: readonly StackChange[]): Promise<void> {
  return context.print(changes.map(({ Kind, Name, Action }) => `${Kind} ${Name} ${Action}\n`).join(""));
}
