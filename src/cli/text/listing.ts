import type { Command } from "commander";
import type { Filters } from "../../api/index.ts";
import { UsageError } from "../failures.ts";
import { collectFilters } from "../weft-command.ts";
import { printable } from "./printable.ts";
import { parseTemplate, renderTemplate, type TemplatePart, unknownField } from "./template.ts";

/** What a cell depends on besides its object. */
export interface CellContext {
  /** True for `--no-trunc`, which prints long values in full. */
  readonly whole: boolean;
  /** The current time, ms since 1970. */
  readonly now: number;
}

/** A column of a table. Templates use it as `{{.Name}}`. */
export interface Column<Item> {
  readonly name: string;
  readonly header: string;
  readonly value: (item: Item, context: CellContext) => string;
}

/** The columns for one kind of object. */
export interface Listing<Item> {
  readonly columns: readonly Column<Item>[];
  /** The names of the columns that a table has without `--format`, in their order. */
  readonly shown: readonly string[];
  /** The columns of `shown` that a table leaves out if all their cells are empty. */
  readonly shownIfFilled?: readonly string[];
  /** Returns what `--quiet` prints. */
  readonly id?: (item: Item, context: CellContext) => string;
}

/** The values of the options that {@link addListingOptions} adds. */
export interface ListingOptions {
  readonly filter?: Filters | undefined;
  readonly format?: string | undefined;
  readonly quiet?: boolean | undefined;
  /** False for `--no-trunc`. */
  readonly trunc?: boolean | undefined;
}

/** Adds the options of a command that lists objects. `filters` names the keys that `--filter` takes. */
export function addListingOptions(command: Command, filters: string): Command {
  return command
    .option("-f, --filter <key=value>", `Filter by ${filters}`, collectFilters)
    .option("--format <format>", "json, or a template such as 'table {{.A}}\\t{{.B}}'")
    .option("-q, --quiet", "Print only IDs")
    .option("--no-trunc", "Do not shorten values");
}

/** Returns the user's filters, with more values for one key. */
export function withFilter({ filter = {} }: ListingOptions, key: string, values: readonly string[]): Filters {
  return { ...filter, [key]: [...values, ...(filter[key] ?? [])] };
}

/** Adds `--filter` to a listing that the daemon does not filter; see {@link filteredByColumns}. */
export function addColumnFilter<Item>(
  command: Command,
  { columns }: Listing<Item>,
  flags = "--filter <key=value>",
): Command {
  const keys = columns.map(({ name }) => name.toLowerCase()).join(", ");
  return command.option(flags, `Filter by ${keys}`, collectFilters);
}

/**
 * Returns the items that pass the filters. A key is a column's name in small letters. `name` and `id` match as in other listings, and
 * other values have to be the whole cell. Throws INVALID_OPTION.
 */
export async function filteredByColumns<Item>(
  { columns }: Listing<Item>,
  items: readonly Item[],
  { filter }: ListingOptions,
): Promise<readonly Item[]> {
  if (filter === undefined) return items;
  const { filterBy, identityKeys } = await import("../api-checks.ts"); // commands start sooner without the schemas
  const keys = columns.map(({ name, value }) => {
    const key = name.toLowerCase();
    const holds = (item: Item, wanted: string) => {
      const cell = value(item, { whole: true, now: 0 });
      if (!Object.hasOwn(identityKeys, key)) return cell === wanted;
      return filterBy({ [key]: [wanted] }, identityKeys)({ id: cell, name: cell });
    };
    return [key, holds] as const;
  });
  return items.filter(filterBy(filter, Object.fromEntries(keys)));
}

/** Returns the printed form of a list. `now` is ms since 1970. */
export type ListingRenderer<Item> = (items: readonly Item[], now: number) => string;

/**
 * Returns the function that prints a list as `options` ask. Throws UsageError for an invalid format, so that a command
 * can report it before it sends a request.
 */
export function listingRenderer<Item>(
  listing: Listing<Item>,
  { format = "", quiet, trunc }: ListingOptions,
): ListingRenderer<Item> {
  const { id, columns, shown, shownIfFilled = [] } = listing;
  const whole = trunc === false;
  if (quiet === true && id !== undefined) {
    return (items, now) => items.map((item) => `${printable(id(item, { whole, now }))}\n`).join("");
  }
  if (format === "json") return (items) => `${JSON.stringify(items)}\n`;
  const [, tableWord, template = ""] = /^(table(?:\s+|$))?(.*)$/s.exec(format) ?? [];
  if (template === "" && shownIfFilled.length > 0)
    return (items, now) => {
      const empty = columns.filter(({ value }) => items.every((item) => value(item, { whole, now }) === ""));
      const isLeftOut = (name: string) =>
        shownIfFilled.includes(name) && empty.some((one) => one.name === name);
      return listingRenderer({ columns, shown: shown.filter((name) => !isLeftOut(name)) }, { trunc })(
        items,
        now,
      );
    };
  const isTable = template === "" || tableWord !== undefined;
  const parts = parseTemplate(template === "" ? shown.map((name) => `{{.${name}}}`).join("\t") : template);
  checkFields(columns, parts);
  const lineOf = (item: Item, now: number) => {
    const cells = columns.map(({ name, value }) => [name, value(item, { whole, now })] as const);
    return renderTemplate(parts, Object.fromEntries(cells), printable);
  };
  if (!isTable) return (items, now) => items.map((item) => `${lineOf(item, now)}\n`).join("");

  const headers = Object.fromEntries(columns.map(({ name, header }) => [name, header]));
  const headerParts = parts.map((part) => (part.kind === "field" ? { ...part, json: false } : part));
  return (items, now) => {
    const lines = [renderTemplate(headerParts, headers), ...items.map((item) => lineOf(item, now))];
    return alignColumns(lines.map((line) => line.split("\t").map((cell) => printable(cell))));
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

/** The least width of a column, and the space after its longest cell. Docker's tables have the same. */
const leastWidth = 10;
const gap = 3;
/** A longer cell moves only the rest of its own row. */
const longestAligned = 300;

/** Returns a table with aligned columns and without spaces at the ends of its lines. */
export function alignColumns(rows: readonly (readonly string[])[]): string {
  const widths: number[] = [];
  for (const row of rows) {
    row.forEach((cell, column) => {
      const length = lengthOf(cell);
      widths[column] = Math.max(widths[column] ?? leastWidth, length > longestAligned ? 0 : length + gap);
    });
  }
  const lineOf = (row: readonly string[]) =>
    row
      .map((cell, column) => cell + " ".repeat(Math.max(gap, (widths[column] ?? 0) - lengthOf(cell))))
      .join("");
  return rows.map((row) => `${lineOf(row).trimEnd()}\n`).join("");
}

/** Counts characters. Like Docker, it ignores that a terminal shows some characters wider than others. */
function lengthOf(cell: string): number {
  return [...cell].length;
}

/** Returns an id, shortened to 12 digits unless `whole` is true. */
export function idText(id: string, whole: boolean): string {
  return whole ? id : id.slice(0, 12);
}

/** Returns labels as `KEY=VALUE,KEY=VALUE`. */
export function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(",");
}
