import type { Command } from "commander";
import { UsageError } from "../messages/failures.ts";

/** A part of a `--format` template. */
export type TemplatePart =
  | { readonly kind: "text"; readonly text: string }
  /** The value of a field, or of the whole object if `path` is empty. */
  | { readonly kind: "field"; readonly path: readonly string[]; readonly json: boolean };

/** Adds `--format`. Override `flags` if the command uses -f for something else. */
export function addFormatOption(command: Command, flags = "-f, --format <format>"): Command {
  return command.option(flags, "Output format: json, or a template such as '{{.Field}}'");
}

/**
 * Builds a renderer for `--format`, which is `json` or a template. Falls back to `fallback` if no format is
 * given. See {@link renderTemplate} for `show`. Throws UsageError for an invalid template.
 */
export function objectRenderer<T>(
  format: string | undefined,
  fallback: (object: T) => string,
  show?: (text: string) => string,
): (object: T) => string {
  if (format === undefined || format === "") return fallback;
  if (format === "json") return (object) => `${JSON.stringify(object)}\n`;
  const parts = parseTemplate(format);
  return (object) => `${renderTemplate(parts, object, show)}\n`;
}

/**
 * Parses the supported subset of Docker's template syntax: literal text, `{{.Field}}`, `{{.A.B}}`, `{{json
 * .Field}}`, `{{json .}}`, and the escapes `\t` and `\n`. Throws UsageError.
 */
export function parseTemplate(source: string): readonly TemplatePart[] {
  const parts: TemplatePart[] = [];
  let end = 0;
  for (const { 0: braces, index } of source.matchAll(/\{\{.*?(\}\}|$)/gs)) {
    parts.push(textPart(source.slice(end, index)), fieldPart(braces));
    end = index + braces.length;
  }
  return [...parts, textPart(source.slice(end))];
}

function textPart(text: string): TemplatePart {
  return { kind: "text", text: text.replaceAll("\\t", "\t").replaceAll("\\n", "\n") };
}

function fieldPart(braces: string): TemplatePart {
  if (!braces.endsWith("}}")) throw new UsageError(`--format: ${JSON.stringify(braces)} has no closing }}`);
  const [, json, path] = /^(json\s+)?(\.(?:[\w-]+(?:\.[\w-]+)*)?)$/.exec(braces.slice(2, -2).trim()) ?? [];
  if (path === undefined) {
    throw new UsageError(
      `--format: invalid field ${braces}. Expected {{.Field}}, {{.Field.Field}}, {{json .Field}} or {{json .}}`,
    );
  }
  return { kind: "field", path: path.split(".").filter((name) => name !== ""), json: json !== undefined };
}

/** Renders a template, passing plain strings through `show`. Throws UsageError for a missing field. */
export function renderTemplate(
  parts: readonly TemplatePart[],
  object: unknown,
  show: (text: string) => string = (text) => text,
): string {
  return parts
    .map((part) => {
      if (part.kind === "text") return part.text;
      const value = valueAt(object, part.path);
      return typeof value === "string" && !part.json ? show(value) : JSON.stringify(value);
    })
    .join("");
}

function valueAt(object: unknown, path: readonly string[]): unknown {
  let value = object;
  path.forEach((name, depth) => {
    const fields = typeof value === "object" && value !== null ? Object.entries(value) : [];
    const named = (wanted: string) => fields.find(([key, at]) => key === wanted && at !== undefined);
    const field = named(name) ?? (name === "ID" ? named("Id") : undefined); // Docker's spelling
    // Attributes vary by event type, so a missing one renders as empty instead of failing.
    if (field === undefined && path[depth - 1] !== "Attributes") {
      throw unknownField(
        path.slice(0, depth + 1),
        fields.map(([key]) => key),
      );
    }
    value = field === undefined ? "" : field[1];
  });
  return value;
}

/** Builds the error for an unknown template field, listing the `known` fields. */
export function unknownField(path: readonly string[], known: readonly string[]): UsageError {
  const fields = known.length === 0 ? "no fields available" : `available fields: ${known.join(", ")}`;
  return new UsageError(`--format: unknown field .${path.join(".")} (${fields})`);
}
