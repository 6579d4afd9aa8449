import type { Command } from "commander";
import type { NodePing } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";

const listing: Listing<NodePing> = {
  columns: [
    { name: "From", header: "FROM", value: ({ From }) => From },
    { name: "To", header: "TO", value: ({ To }) => To },
    {
      name: "RoundTrip",
      header: "ROUND TRIP",
      value: ({ RoundTripMs }) => (RoundTripMs === undefined ? "--" : `${RoundTripMs.toFixed(1)} ms`),
    },
    {
      name: "Loss",
      header: "LOSS",
      value: ({ LossPercent }) => (LossPercent === undefined ? "--" : `${LossPercent}%`),
    },
    { name: "MTU", header: "MTU", value: ({ MTU }) => String(MTU ?? "--") },
    { name: "Path", header: "PATH", value: ({ Path }) => Path ?? "" },
    {
      name: "Problems",
      header: "PROBLEMS",
      value: ({ Problems }) => Problems.map(({ Message }) => Message).join("; "),
    },
  ],
  shown: ["From", "To", "RoundTrip", "Loss", "MTU", "Path", "Problems"],
  hiddenIfEmpty: ["Path"],
};

const help = `
Round-trip time and packet loss are measured through the tunnel, and MTU between the hosts.
Workers show only their own probes. Exits with code 1 if a problem is found.`;

export function nodePingCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .description("Test connectivity between all nodes")
    .addHelpText("after", help)
    .action(async (options: { readonly format?: string }) => {
      const render = listingRenderer(listing, options);
      const pings = await context.client.pingNodes();
      await context.print(render(pings, 0));
      if (pings.some(({ Problems }) => Problems.length > 0)) throw new ExitError(1);
    });
}
