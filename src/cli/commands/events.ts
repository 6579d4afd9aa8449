import type { Command } from "commander";
import type { Event, Filters } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { StreamPrinter } from "../framework/stream-printer.ts";
import { collectFilters } from "../framework/weft-command.ts";
import { printable } from "../messages/printable.ts";
import { addFormatOption, objectRenderer } from "../text/template.ts";

interface EventsOptions {
  readonly since?: string;
  readonly until?: string;
  readonly filter?: Filters;
  readonly format?: string;
}

export function eventsCommand(command: Command, context: CliContext): void {
  addFormatOption(command, "--format <format>")
    .option("--since <time>", "Show events since a time (such as 10m) or an event ID")
    .option("--until <time>", "Stream events until this time")
    .option(
      "-f, --filter <key=value>",
      "Filter by type, event, network, container, node, service or label",
      collectFilters,
    )
    .addHelpText("after", `\nOn a manager, shows events for the whole cluster.${timeFormats}`)
    .action(async ({ since, until, filter = {}, format }: EventsOptions) => {
      const render = objectRenderer(format, eventLine, printable);
      await using printer = new StreamPrinter(context.environment);
      for await (const event of context.client.events({ since, until, filters: filter }))
        await printer.print(printable(render(event), "\t\n"));
    });
}

export const timeFormats = `
Times can be relative (10m, 1h30m), RFC 3339 dates or Unix timestamps.`;

/** Formats an event like `docker events`. Host events have no ID, so their name is shown instead. */
function eventLine({ Time, Type, Action, Actor: { Id, Name, Attributes } }: Event): string {
  const entries = Object.entries({ ...Attributes, ...(Id !== "" && Name !== "" && { name: Name }) });
  const attributes = entries.map(([key, value]) => `${key}=${value}`).sort();
  const suffix = attributes.length === 0 ? "" : `(${attributes.join(", ")})`;
  const parts = [Time, Type, Action, Id === "" ? Name : Id, suffix].filter((part) => part !== "");
  return `${printable(parts.join(" "))}\n`;
}
