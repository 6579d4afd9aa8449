import { Argument, type Command } from "commander";
import type { Engine, EngineChanges, EngineName } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import {
  addColumnFilter,
  filteredByColumns,
  type Listing,
  type ListingOptions,
  listingRenderer,
} from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";

export function engineCommand(command: Command, context: CliContext): void {
  const report = async ({ Changes, Warnings }: EngineChanges) => {
    await context.print(Changes.map((line) => `${line}\n`).join(""));
    await context.printWarnings(Warnings);
  };
  command
    .command("add")
    .description("Make weft networks available to a container engine")
    .addArgument(new Argument("<engine>", "docker or podman").choices(["docker", "podman"]))
    .option(
      "--socket <path>",
      "The engine's socket (default: /var/run/docker.sock, or /run/podman/podman.sock)",
    )
    .option("-f, --force", "Add the engine even if services would lose their volumes, or Podman its networks")
    .addHelpText("after", addHelp)
    .action(
      async (Name: EngineName, { socket, force }: { readonly socket?: string; readonly force?: true }) =>
        report(await context.client.addEngine({ Name, Socket: socket, Force: force })),
    );
  command
    .command("rm")
    .alias("remove")
    .description("Remove weft networks from a container engine")
    .argument("<engine>")
    .option("-f, --force", "Remove the engine even if services would lose their volumes")
    .action(async (name: string, options: { readonly force?: true }) =>
      report(await context.client.removeEngine(name, options)),
    );
  addFormatOption(addColumnFilter(command.command("ls").alias("list"), listing))
    .description("List container engines that use weft networks")
    .action(async (options: ListingOptions) => {
      const render = listingRenderer(listing, options);
      const engines = await filteredByColumns(listing, await context.client.engines(), options);
      await context.print(render(engines, context.environment.now()));
      await context.printWarnings(engines.flatMap(({ Problems }) => Problems));
    });
}

const addHelp = `
After you add an engine, all weft networks appear in its network list:

  weft engine add docker
  weft network create app
  docker run -d --name web --network app nginx

For Podman, weft writes a configuration file and prints its path.`;

const listing: Listing<Engine> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Version", header: "VERSION", value: ({ Version }) => Version || "unknown" },
    { name: "Tested", header: "TESTED", value: ({ Tested }) => (Tested ? "yes" : "no") },
    { name: "Socket", header: "SOCKET", value: ({ Socket }) => Socket },
  ],
  shown: ["Name", "Version", "Tested", "Socket"],
};
