import type { Command } from "commander";
import type { Webhook } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { UsageError } from "../messages/failures.ts";
import { readPipedText } from "../options/user-file.ts";
import {
  addColumnFilter,
  filteredByColumns,
  type Listing,
  type ListingOptions,
  printListing,
} from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";

export function webhookCommand(command: Command, context: CliContext): void {
  command
    .command("add")
    .description("Post problems, all-clears, and failed deploys and jobs to a URL")
    .argument("<name>", "Name", checkName)
    .argument(
      "[url]",
      "URL. Omit it to enter it at a prompt or on stdin, which keeps it out of your shell's history",
    )
    .option("--heartbeat", "Instead, request the URL every minute, for a monitor that alerts when that stops")
    .addHelpText("after", "\nSlack, Mattermost and Discord accept the messages as they are.")
    .action(
      async (
        Name: string,
        url: string | undefined,
        { heartbeat = false }: { readonly heartbeat?: boolean },
      ) => {
        const Url = (url ?? (await readUrl(context))).trim();
        await context.client.addWebhook({ Name, Url, Heartbeat: heartbeat });
        await context.print(`${Name}\n`);
      },
    );
  addFormatOption(addColumnFilter(command.command("ls").alias("list"), listing))
    .description("List webhooks, without their URLs")
    .action((options: ListingOptions) =>
      printListing(context, listing, options, async () =>
        filteredByColumns(listing, await context.client.webhooks(), options),
      ),
    );
  command
    .command("test")
    .description("Send a test message or a heartbeat")
    .argument("<webhook...>", "Names", (name, names: readonly string[] = []) => [...names, checkName(name)])
    .action((names: readonly string[]) =>
      context.changeEach(names, (name) => context.client.testWebhook(name)),
    );
  command
    .command("rm")
    .alias("remove")
    .description("Remove webhooks")
    .argument("<webhook...>", "Names", (name, names: readonly string[] = []) => [...names, checkName(name)])
    .action((names: readonly string[]) =>
      context.changeEach(names, (name) => context.client.removeWebhook(name)),
    );
}

/** Other errors quote the name, which must not happen to a URL. */
function checkName(name: string): string {
  if (name.includes("/")) throw new UsageError("expected a webhook's name, such as chat, but got a URL");
  return name;
}

function readUrl(context: CliContext): Promise<string> {
  const { stdin, terminals } = context.environment;
  return terminals().stdin ? context.prompt("URL: ", "pass the URL on stdin") : readPipedText(stdin);
}

const listing: Listing<Webhook> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Type", header: "TYPE", value: ({ Heartbeat }) => (Heartbeat ? "heartbeat" : "notifications") },
    { name: "Pending", header: "PENDING", value: ({ Pending }) => String(Pending) },
    { name: "Failure", header: "LAST FAILURE", value: ({ Failure = "" }) => Failure },
  ],
  shown: ["Name", "Type", "Pending", "Failure"],
};
