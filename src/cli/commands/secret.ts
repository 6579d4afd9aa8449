import { resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import type { Command } from "commander";
import type { Secret } from "../../api/index.ts";
import { durationText } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { collectKeyValues } from "../framework/weft-command.ts";
import { readUserFile } from "../options/user-file.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  printListing,
} from "../text/listing.ts";
import { defineInspect } from "./inspect.ts";

/** Returns the setup function for `weft secret` or `weft config`. */
export function secretCommand(kind: "secret" | "config"): (command: Command, context: CliContext) => void {
  return (command, context) => {
    const capitalized = kind === "secret" ? "Secret" : "Config";
    command
      .command("create")
      .description(`Create a ${kind} from a file`)
      .argument("<name>", "Name")
      .argument("<file>", "File to read, or - for stdin")
      .option("-l, --label <key=value>", "Add a label", collectKeyValues)
      .action(
        async (
          Name: string,
          file: string,
          { label: Labels }: { readonly label?: Record<string, string> },
        ) => {
          const { environment, client } = context;
          const data =
            file === "-" ? await buffer(environment.stdin) : readUserFile(resolve(environment.cwd(), file));
          await context.printCreated(
            await client[`create${capitalized}`]({ Name, Labels, Data: data.toString("base64") }),
          );
        },
      );
    addListingOptions(command.command("ls").alias("list"), "id, name or label")
      .description(`List ${kind}s`)
      .action((options: ListingOptions) =>
        printListing(context, listing, options, context.client[`${kind}s`]),
      );
    defineInspect(command.command("inspect"), context, kind)
      .description(
        `Show ${kind} details as JSON, ${kind === "secret" ? "excluding the secret data" : "including the base64-encoded data"}`,
      )
      .argument(`<${kind}...>`, "Names or IDs");
    command
      .command("rm")
      .alias("remove")
      .description(`Remove ${kind}s (must not be in use by a service)`)
      .argument(`<${kind}...>`, "Names or IDs")
      .action((names: readonly string[]) =>
        context.changeEach(names, (name) => context.client[`remove${capitalized}`](name)),
      );
  };
}

const listing: Listing<Secret> = {
  columns: [
    { name: "ID", header: "ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Version", header: "VERSION", value: ({ Version }) => String(Version) },
    {
      name: "CreatedAt",
      header: "CREATED",
      value: ({ Created }, { now }) => `${durationText(now - Date.parse(Created))} ago`,
    },
    { name: "UsedBy", header: "USED BY", value: ({ UsedBy }) => UsedBy.join(",") },
    { name: "Labels", header: "LABELS", value: ({ Labels }) => labelsText(Labels) },
  ],
  shown: ["ID", "Name", "Version", "CreatedAt", "UsedBy"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};
