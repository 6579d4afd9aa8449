import type { Command } from "commander";
import type { DriftItem } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import { shorten } from "../messages/printable.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";

const listing: Listing<DriftItem> = {
  columns: [
    { name: "Drift", header: "DRIFT", value: ({ Drift }) => Drift },
    { name: "Object", header: "OBJECT", value: (item) => item.Object },
    { name: "UsedBy", header: "USED BY", value: ({ UsedBy }) => shorten(UsedBy.join(", "), 40) },
    { name: "Difference", header: "DIFFERENCE", value: differenceText },
    { name: "Expected", header: "EXPECTED", value: ({ Expected }) => JSON.stringify(Expected) ?? "" },
    { name: "Found", header: "FOUND", value: ({ Found }) => JSON.stringify(Found) ?? "" },
  ],
  shown: ["Drift", "Object", "UsedBy", "Difference"],
};

/** Summarizes the changed fields, such as `mtu is 1400, not 1500`. Long values are omitted. */
function differenceText({ Expected, Found }: DriftItem): string {
  const wanted = new Map<string, unknown>(Object.entries(Expected ?? {}));
  const found = new Map(Object.entries(Found ?? {}).map(([field, value]) => [field, JSON.stringify(value)]));
  if (wanted.size === 0 || found.size === 0) return "";
  if (wanted.get("kind") === "nft-slots") return "load balancer backends differ";
  const fields = wanted.has("handedOver") ? ["mtu"] : [...wanted.keys()]; // Docker manages the rest of its links
  return fields
    .map((field) => [field, JSON.stringify(wanted.get(field))] as const)
    .filter(([field, value]) => value !== undefined && value !== found.get(field))
    .map(([field, value]) => {
      const text = `${field} is ${found.get(field)}, not ${value}`;
      return text.length > 80 ? `${field} differs` : text;
    })
    .join("; ");
}

interface DriftOptions {
  readonly repair?: boolean;
  readonly format?: string;
}

export function driftCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .option("--repair", "Repair the differences")
    .addHelpText("after", "\nExits with code 1 if any drift remains unrepaired.")
    .action((options: DriftOptions) =>
      options.repair === true ? repair(context, options) : show(context, options),
    );
}

async function show(context: CliContext, options: DriftOptions): Promise<void> {
  const render = listingRenderer(listing, options);
  const items = await context.client.drift();
  if (items.length > 0 || options.format !== undefined) await context.print(render(items, 0));
  if (items.length > 0) throw new ExitError(1);
}

async function repair(context: CliContext, { format }: DriftOptions): Promise<void> {
  if (format !== undefined && format !== "json")
    throw new UsageError(`invalid --format ${JSON.stringify(format)}: only json is supported with --repair`);
  const report = await context.client.repair();
  const { Repaired, Unrepaired } = report;
  await context.print(
    format === "json" ? `${JSON.stringify(report)}\n` : Repaired.map((what) => `repaired ${what}\n`).join(""),
  );
  for (const { Resource, Error: why } of Unrepaired)
    await context.printError(`cannot repair ${Resource}: ${why}`);
  if (Unrepaired.length > 0) throw new ExitError(1);
}
