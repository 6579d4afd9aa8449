import { z } from "zod";
import { Filters } from "../schema/index.ts";

type Json = Readonly<Record<string, unknown>>;
type Direction = "request" | "response";

/**
 * Collects the JSON Schemas for an OpenAPI document. Schemas with an ID become shared components.
 *
 * A schema's response form differs from its request form: defaults are filled in, and future versions may add
 * fields. If both forms are used, the response component is named `…Output`.
 */
export class SchemaCollection {
  readonly #found: Readonly<Record<Direction, Map<string, Json>>> = {
    request: new Map(),
    response: new Map(),
  };

  constructor() {
    this.request(Filters);
  }

  /** Converts a request schema to JSON Schema. Fields with defaults are optional. */
  request(schema: z.ZodType): Json {
    return this.#add(schema, "request");
  }

  /** Converts a response schema to JSON Schema. Fields with defaults are required. */
  response(schema: z.ZodType): Json {
    return this.#add(schema, "response");
  }

  /** Adds the collected components to `document` and rewrites each `$ref` to its final name. */
  resolve(document: Json & { readonly components: Json }): Record<string, unknown> {
    const { request, response } = this.#found;
    const schemas: Record<string, unknown> = {};
    for (const [id, schema] of request) schemas[id] = schema;
    for (const [id, schema] of response) schemas[this.#name(id, "response")] = schema;
    const sorted = Object.fromEntries(Object.entries(schemas).sort(([a], [b]) => (a < b ? -1 : 1)));
    const whole = { ...document, components: { schemas: sorted, ...document.components } };
    return this.#resolveRefs(whole) as Record<string, unknown>; // preserves the shape
  }

  #add(schema: z.ZodType, direction: Direction): Json {
    const io = direction === "request" ? "input" : "output";
    const {
      $schema: _,
      $defs,
      ...text
    } = z.toJSONSchema(schema, { io, override: (context) => tidy(context, io) });
    // The cast is safe because `tagRefs` preserves the value's shape.
    for (const [id, definition] of Object.entries($defs ?? {}))
      this.#found[direction].set(id, tagRefs(definition, direction) as Json);
    return tagRefs(text, direction) as Json;
  }

  #name(id: string, direction: Direction): string {
    return direction === "response" && this.#found.request.has(id) ? `${id}Output` : id;
  }

  #resolveRefs(value: unknown): unknown {
    return mapReferences(value, (reference) => {
      const [, direction, id] = reference.match(/^(request|response):(.+)$/) ?? [];
      if (id === undefined) return reference;
      return `#/components/schemas/${this.#name(id, direction === "response" ? "response" : "request")}`;
    });
  }
}

/** Marks each `$ref` as a request or response schema, so that its final name can be chosen later. */
function tagRefs(value: unknown, direction: Direction): unknown {
  return mapReferences(value, (reference) => reference.replace("#/$defs/", `${direction}:`));
}

function mapReferences(value: unknown, change: (reference: string) => string): unknown {
  if (Array.isArray(value)) return value.map((item) => mapReferences(item, change));
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      key === "$ref" && typeof inner === "string" ? change(inner) : mapReferences(inner, change),
    ]),
  );
}

/** Removes Zod's safe-integer bounds, key types and, in responses, `additionalProperties: false`. */
function tidy({ jsonSchema }: { jsonSchema: z.core.JSONSchema.BaseSchema }, io: "input" | "output"): void {
  if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
  if (jsonSchema.minimum === Number.MIN_SAFE_INTEGER) delete jsonSchema.minimum;
  if (jsonSchema.type === "integer") delete jsonSchema.pattern; // left over from query string parsing
  if (jsonSchema.propertyNames !== undefined) delete jsonSchema.propertyNames;
  if (io === "output" && jsonSchema.additionalProperties === false) delete jsonSchema.additionalProperties;
}
