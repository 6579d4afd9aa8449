import type { Command } from "commander";
import { PlanningClient } from "../../api/client/index.ts";
import type { Plan } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { commandPath, isPlannable } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { shorten } from "../messages/printable.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";

const listing: Listing<Plan["Steps"][number]> = {
  columns: [
    { name: "Step", header: "STEP", value: ({ Step }) => Step },
    { name: "Object", header: "OBJECT", value: (step) => step.Object },
    {
      name: "Value",
      header: "VALUE",
      value: ({ Value }) => shorten(JSON.stringify(Value) ?? "", 150),
    },
  ],
  shown: ["Step", "Object", "Value"],
};

/** Runs a weft command line, calling `check` on the parsed command before its action. */
type Perform = (
  argv: readonly string[],
  context: CliContext,
  check: (command: Command) => void,
) => Promise<void>;

export function planCommand(command: Command, context: CliContext, perform: Perform): void {
  addFormatOption(command)
    .usage("[options] COMMAND [ARG…]")
    .argument("<command...>", "The weft command to preview, with its arguments")
    .passThroughOptions()
    .addHelpText("after", examples)
    .action(async (args: readonly string[], options: { readonly format?: string }) => {
      const render = listingRenderer(listing, options);
      const steps = await stepsOf(args, context, perform);
      if (steps.length > 0 || options.format !== undefined) await context.print(render(steps, 0));
      else await context.print("No kernel changes would be made.\n");
    });
}

const examples = `
Shows the changes a command would make, without applying them.

Examples:
  weft plan network create --subnet 10.7.0.0/24 web
  weft plan run --network web -p 8080:80 busybox httpd -f
  weft plan network rm web`;

async function stepsOf(
  args: readonly string[],
  context: CliContext,
  perform: Perform,
): Promise<Plan["Steps"]> {
  const client = new PlanningClient(context.clientOptions);
  await perform(args, context.forPlanning(client), (command) => {
    if (!isPlannable(command))
      throw new UsageError(
        `cannot plan ${commandPath(command)}: only network and container changes are supported${command.options.some(({ long }) => long === "--dry-run") ? ". Run it with --dry-run instead" : ""}`,
      );
  });
  // Each request is planned independently, so passing the same name twice produces duplicate steps. Remove
  // them.
  return [...new Map(client.steps.map((step) => [JSON.stringify(step), step])).values()];
}
