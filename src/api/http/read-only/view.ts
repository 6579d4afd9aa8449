// A view turns a response into what a read-only user gets. It keeps the shape, numbers, booleans and the keys of maps,
// so that every client still works, and hides each string that it doesn't list.

import { hiddenText, withoutPrivateText } from "../../../core/index.ts";

export type View = (value: unknown) => unknown;

/** Shows the strings in the space-separated fields `names`, and applies the `nested` views. Lists are viewed by item. */
export function show(names: string, nested: Readonly<Record<string, View>> = {}): View {
  const views = new Map([
    ...names.split(" ").map((name) => [name, text] as const),
    ...Object.entries(nested),
  ]);
  return function view(value): unknown {
    if (Array.isArray(value)) return value.map(view);
    return isObject(value) ? mapFields(value, (name) => views.get(name) ?? hide) : hide(value);
  };
}

/** Shows every string at any depth. Use it only for maps whose keys can't be listed. */
export function showAll(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(showAll);
  return isObject(value) ? mapFields(value, () => showAll) : text(value);
}

/** Shows a string or a list of strings. */
function text(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(text);
  return typeof value === "string" ? withoutPrivateText(value) : hide(value);
}

function hide(value: unknown): unknown {
  if (typeof value === "string") return value === "" ? "" : hiddenText;
  if (Array.isArray(value)) return [...new Set(value.map(hide))]; // one placeholder for a whole command line
  return isObject(value) ? mapFields(value, () => hide) : value;
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

function mapFields(object: object, viewOf: (name: string) => View): object {
  return Object.fromEntries(Object.entries(object).map(([name, field]) => [name, viewOf(name)(field)]));
}
