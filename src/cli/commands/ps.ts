import type { Command } from "commander";
import type { ContainerSummary } from "../../api/index.ts";
import { durationText } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { printable, shorten } from "../messages/printable.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  labelsText,
  listingRenderer,
  printListing,
} from "../text/listing.ts";
import { allNodesOption, failIfIncomplete, itemsOf, withNodeColumn } from "./all-nodes.ts";
import { imageText } from "./tasks.ts";

const listing: Listing<ContainerSummary> = {
  columns: [
    { name: "ID", header: "CONTAINER ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Image", header: "IMAGE", value: ({ Image = "" }, { whole }) => imageText(Image, whole) },
    {
      name: "Command",
      header: "COMMAND",
      value: ({ Command, Engine }, { whole }) => (Engine ? "-" : quoted(Command, whole)),
    },
    { name: "CreatedAt", header: "CREATED AT", value: ({ Created }) => Created },
    {
      name: "RunningFor",
      header: "CREATED",
      value: ({ Created }, { now }) => `${durationText(now - Date.parse(Created))} ago`,
    },
    { name: "Status", header: "STATUS", value: ({ Status }) => Status },
    { name: "State", header: "STATE", value: ({ State }) => State },
    { name: "Ports", header: "PORTS", value: ({ Ports }) => Ports },
    { name: "Names", header: "NAMES", value: ({ Name }) => Name },
    { name: "Labels", header: "LABELS", value: ({ Labels }) => labelsText(Labels) },
    { name: "Networks", header: "NETWORKS", value: ({ Networks }) => Networks.join(",") },
    { name: "IPAddresses", header: "IP ADDRESSES", value: ({ IPAddresses }) => IPAddresses.join(",") },
    { name: "Engine", header: "ENGINE", value: ({ Engine = "weft" }) => Engine },
  ],
  shown: ["ID", "Image", "Command", "RunningFor", "Status", "Ports", "Networks", "Names"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

function quoted(command: string, whole: boolean): string {
  const text = whole ? command : shorten(command, 20);
  return `"${printable(text.replaceAll(/["\\]/g, "\\$&"))}"`;
}

const filterKeys = "name, id, label, status, network, exited, publish, expose, before, since or is-task";

type PsOptions = ListingOptions & { readonly all?: boolean; readonly allNodes?: boolean };

export function psCommand(command: Command, context: CliContext): void {
  command.option("-a, --all", "Include stopped containers").option(...allNodesOption);
  addListingOptions(command, filterKeys).action(async (options: PsOptions) => {
    const { all = false } = options;
    if (options.allNodes) {
      const render = listingRenderer(withNodeColumn(listing), options);
      const lists = await context.client.clusterContainers({ all, filters: options.filter });
      await context.print(render(itemsOf(lists), context.environment.now()));
      return failIfIncomplete(context, lists);
    }
    await printListing(context, listing, options, (query) => context.client.containers({ all, ...query }));
  });
}

/** `weft sandbox ls`. Lists network namespaces that have no container process and no external engine. */
export function sandboxListCommand(command: Command, context: CliContext): void {
  addListingOptions(command, filterKeys).action(async (options: ListingOptions) => {
    const render = listingRenderer(listing, options);
    const containers = await context.client.containers({ all: true, filters: options.filter });
    const bare = containers.filter(({ Command, Engine }) => Command === "" && Engine === undefined);
    await context.print(render(bare, context.environment.now()));
  });
}
