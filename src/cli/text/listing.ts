import type { Command } from "commander";
import type { Filters } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { collectFilters } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";
import { parseTemplate, renderTemplate, type TemplatePart, unknownField } from "./template.ts";

export interface CellContext {
  /** True for `--no-trunc`, which prints long values in full. */
  readonly whole: boolean;
  /** The current Unix time in ms. */
  readonly now: number;
}

/** A table column. Templates refer to it by name, as in `{{.Name}}`. */
export interface Column<Item> {
  readonly name: string;
  readonly header: string;
  readonly value: (item: Item, context: CellContext) => string;
}

/** Table definition for one object type. */
export interface Listing<Item> {
  readonly columns: readonly Column<Item>[];
  /** The default columns, in order, used when there is no `--format`. */
  readonly shown: readonly string[];
  /** Default columns that are hidden when all their cells are empty. */
  readonly hiddenIfEmpty?: readonly string[];
  /** Returns what `--quiet` prints. */
  readonly id?: (item: Item, context: CellContext) => string;
}

export interface ListingOptions {
  readonly filter?: Filters | undefined;
  readonly format?: string | undefined;
  readonly quiet?: boolean | undefined;
  /** False for `--no-trunc`. */
  readonly trunc?: boolean | undefined;
}

/** Adds the standard list options. `filters` describes the `--filter` keys in the help text. */
export function addListingOptions(command: Command, filters: string): Command {
  return command
    .option("-f, --filter <key=value>", `Filter by ${filters}`, collectFilters)
    .option("--format <format>", "Output format: json, or a template such as 'table {{.A}}\\t{{.B}}'")
    .option("-q, --quiet", "Print only IDs")
    .option("--no-trunc", "Do not truncate output");
}

/** Returns the user's filters with additional values for `key`. */
export function withFilter({ filter = {} }: ListingOptions, key: string, values: readonly string[]): Filters {
  return { ...filter, [key]: [...values, ...(filter[key] ?? [])] };
}

/** Adds `--filter` to a listing that is filtered client-side; see {@link filteredByColumns}. */
export function addColumnFilter<Item>(
  command: Command,
  { columns }: Listing<Item>,
  flags = "--filter <key=value>",
): Command {
  const keys = columns.map(({ name }) => name.toLowerCase()).join(", ");
  return command.option(flags, `Filter by ${keys}`, collectFilters);
}

/**
 * Filters items client-side, using lowercase column names as keys. `name` and `id` match as in other
 * listings, and other keys require an exact match. Throws INVALID_OPTION.
 */
export async function filteredByColumns<Item>(
  { columns }: Listing<Item>,
  items: readonly Item[],
  { filter }: ListingOptions,
): Promise<readonly Item[]> {
  if (filter === undefined) return items;
  const { filterBy, identityKeys } = await import("../framework/api-checks.ts"); // lazy, to keep zod out of CLI startup
  const keys = columns.map(({ name, value }) => {
    const key = name.toLowerCase();
    const matches = (item: Item, wanted: string) => {
      const cell = value(item, { whole: true, now: 0 });
      if (!Object.hasOwn(identityKeys, key)) return cell === wanted;
      return filterBy({ [key]: [wanted] }, identityKeys)({ id: cell, name: cell });
    };
    return [key, matches] as const;
  });
  return items.filter(filterBy(filter, Object.fromEntries(keys)));
}

/** Validates the format, then fetches and prints the items that match the user's filters. */
export async function printListing<Item>(
  context: CliContext,
  listing: Listing<Item>,
  options: ListingOptions,
  list: (query: { readonly filters: Filters | undefined }) => Promise<readonly Item[]>,
): Promise<void> {
  const render = listingRenderer(listing, options);
  await context.print(render(await list({ filters: options.filter }), context.environment.now()));
}

/** Renders a list. `now` is the Unix time in ms. */
export type ListingRenderer<Item> = (items: readonly Item[], now: number) => string;

/** Builds a list renderer. Throws UsageError for an invalid format, so call it before any request. */
export function listingRenderer<Item>(
  listing: Listing<Item>,
  { format = "", quiet, trunc }: ListingOptions,
): ListingRenderer<Item> {
  const { id, columns, shown, hiddenIfEmpty = [] } = listing;
  const whole = trunc === false;
  if (quiet === true && id !== undefined) {
    return (items, now) => items.map((item) => `${printable(id(item, { whole, now }))}\n`).join("");
  }
  if (format === "json") return (items) => `${JSON.stringify(items)}\n`;
  const [, tableWord, template = ""] = /^(table(?:\s+|$))?(.*)$/s.exec(format) ?? [];
  const isTable = template === "" || tableWord !== undefined;
  const customParts = parseTemplate(template);
  checkFields(columns, customParts);
  const headers = Object.fromEntries(columns.map(({ name, header }) => [name, header]));
  return (items, now) => {
    const rows = items.map((item) =>
      Object.fromEntries(columns.map(({ name, value }) => [name, value(item, { whole, now })])),
    );
    const isVisible = (name: string) => !hiddenIfEmpty.includes(name) || rows.some((row) => row[name] !== "");
    const defaultFields = shown.filter(isVisible).map((name) => `{{.${name}}}`);
    const parts = template === "" ? parseTemplate(defaultFields.join("\t")) : customParts;
    const lines = rows.map((row) => renderTemplate(parts, row, printable));
    if (!isTable) return lines.map((line) => `${line}\n`).join("");
    const headerParts = parts.map((part) => (part.kind === "field" ? { ...part, json: false } : part));
    const table = [renderTemplate(headerParts, headers), ...lines];
    return alignColumns(table.map((line) => line.split("\t").map((cell) => printable(cell))));
  };
}

function checkFields(columns: readonly { readonly name: string }[], parts: readonly TemplatePart[]): void {
  const names = columns.map(({ name }) => name);
  for (const part of parts) {
    if (part.kind === "text" || part.path.length === 0) continue;
    const [first = "", ...rest] = part.path;
    if (!names.includes(first)) throw unknownField([first], names);
    if (rest.length > 0) throw new UsageError(`--format: .${first} has no fields`);
  }
}

/** Minimum column width and column padding, matching Docker's tables. */
const minWidth = 10;
const gap = 3;
/** Longer cells overflow their own row instead of widening the whole column. */
const maxAlignedWidth = 300;

/** Formats rows as an aligned table without trailing whitespace. */
export function alignColumns(rows: readonly (readonly string[])[]): string {
  const widths: number[] = [];
  for (const row of rows) {
    row.forEach((cell, column) => {
      const length = lengthOf(cell);
      widths[column] = Math.max(widths[column] ?? minWidth, length > maxAlignedWidth ? 0 : length + gap);
    });
  }
  const lineOf = (row: readonly string[]) =>
    row
      .map((cell, column) => cell + " ".repeat(Math.max(gap, (widths[column] ?? 0) - lengthOf(cell))))
      .join("");
  return rows.map((row) => `${lineOf(row).trimEnd()}\n`).join("");
}

/** Counts code points. Like Docker, this ignores double-width characters. */
function lengthOf(cell: string): number {
  return [...cell].length;
}

/** Truncates an ID to 12 characters unless `whole` is true. */
export function idText(id: string, whole: boolean): string {
  return whole ? id : id.slice(0, 12);
}

/** Returns labels as `KEY=VALUE,KEY=VALUE`. */
export function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(",");
}
