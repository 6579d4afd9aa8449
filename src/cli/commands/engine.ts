import { Argument, type Command } from "commander";
import type { Engine, EngineChanges, EngineName } from "../../api/index.ts";
import type { CliContext } from "../context.ts";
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
    .description("Let the containers of an engine use weft's networks")
    .addArgument(new Argument("<engine>", "docker or podman").choices(["docker", "podman"]))
    .option(
      "--socket <path>",
      "The engine's socket (default: /var/run/docker.sock, or /run/podman/podman.sock)",
    )
    .addHelpText("after", addHelp)
    .action(async (Name: EngineName, { socket }: { readonly socket?: string }) =>
      report(await context.client.addEngine({ Name, ...(socket !== undefined && { Socket: socket }) })),
    );
  command
    .command("rm")
    .alias("remove")
    .description("Remove weft's networks from an engine")
    .argument("<engine>")
    .action(async (name: string) => report(await context.client.removeEngine(name)));
  addFormatOption(addColumnFilter(command.command("ls").alias("list"), listing))
    .description("List the engines that use weft's networks")
    .action(async (options: ListingOptions) => {
      const render = listingRenderer(listing, options);
      const engines = await filteredByColumns(listing, await context.client.engines(), options);
      await context.print(render(engines, context.environment.now()));
      await context.printWarnings(engines.flatMap(({ Problems }) => Problems));
    });
}

const addHelp = `
All networks of weft then appear in the list of the engine:

  weft engine add docker
  weft network create app
  docker run -d --name web --network app nginx

For Podman, weft writes a file with settings, and says which.`;

const listing: Listing<Engine> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Version", header: "VERSION", value: ({ Version }) => Version || "unknown" },
    { name: "Tested", header: "TESTED", value: ({ Tested }) => (Tested ? "yes" : "no") },
    { name: "Socket", header: "SOCKET", value: ({ Socket }) => Socket },
  ],
  shown: ["Name", "Version", "Tested", "Socket"],
};
