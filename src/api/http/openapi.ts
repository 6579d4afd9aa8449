import { z } from "zod";
import { upgradeProtocol } from "../channel-protocol.ts";
import { ErrorBody } from "../schema/index.ts";
import { type AnyRoute, FiltersParam, type ResponseShape } from "./route.ts";
import { SchemaCollection } from "./schema-collection.ts";

type Json = Readonly<Record<string, unknown>>;

/** Generates an OpenAPI document (https://spec.openapis.org/oas/v3.1.1) from the route schemas. */
export function openApiDocument(routes: readonly AnyRoute[]): Record<string, unknown> {
  const schemas = new SchemaCollection();
  const paths: Record<string, Record<string, unknown>> = {};
  for (const route of routes) {
    paths[route.path] ??= pathItem(route.path);
    Object.assign(paths[route.path] ?? {}, { [route.method.toLowerCase()]: operation(route, schemas) });
  }
  const errorResponse = {
    description: "The request was rejected. No changes were made.",
    content: jsonContent(schemas.response(ErrorBody)),
  };
  const document = {
    openapi: "3.1.1",
    info: {
      title: "weft",
      description:
        "The weft daemon API, served on each host at the Unix socket /run/weft/weft.sock. " +
        "Requests with unknown fields are rejected. Future versions may add fields to responses.",
      version: "1",
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    servers: [{ url: "http://localhost", description: "The Unix socket. The hostname is ignored." }],
    paths,
    components: { responses: { Refusal: errorResponse } },
  };
  return schemas.resolve(document);
}

function pathItem(path: string): Record<string, unknown> {
  const name = path.match(/\{(\w+)\}/)?.[1];
  if (name === undefined) return {};
  const description = `Name, ID, or ID prefix of the ${name}.`;
  return { parameters: [{ name, in: "path", required: true, description, schema: { type: "string" } }] };
}

function operation(route: AnyRoute, schemas: SchemaCollection): Json {
  const { operation: operationId, summary, query, body, response } = route;
  const parameters = query === undefined ? [] : queryParameters(query, schemas);
  return {
    operationId,
    summary,
    ...(parameters.length === 0 ? {} : { parameters }),
    ...(body === undefined
      ? {}
      : { requestBody: { required: true, content: jsonContent(schemas.request(body)) } }),
    responses: {
      ...responsesOf(response, schemas),
      default: { $ref: "#/components/responses/Refusal" },
    },
  };
}

function queryParameters(query: z.ZodObject, schemas: SchemaCollection): readonly Json[] {
  return Object.entries(query.shape).map(([name, param]) => {
    if (param === FiltersParam)
      return {
        name,
        in: "query",
        description:
          "JSON-encoded filters. Results must match every key. Multiple values for a key are ORed, except for `label`, where all must match. Append `!` to a key, as in `label!`, to exclude results that match any of its values.",
        content: jsonContent({ $ref: "#/components/schemas/Filters" }),
      };
    const type = param as z.ZodType; // each field is a Zod schema
    const { description, ...schema } = schemas.request(type);
    return {
      name,
      in: "query",
      ...(type.isOptional() ? {} : { required: true }),
      ...(description === undefined ? {} : { description }),
      schema,
    };
  });
}

function responsesOf(response: ResponseShape, schemas: SchemaCollection): Json {
  switch (response.kind) {
    case "json":
      return {
        [response.status]: {
          description: response.status === 201 ? "Created." : "Success.",
          content: jsonContent(schemas.response(response.schema)),
        },
      };
    case "list":
      return {
        200: {
          description: "A list of results.",
          content: jsonContent(schemas.response(z.array(response.item))),
        },
      };
    case "nothing":
      return { 204: { description: "Success." } };
    case "text":
      return {
        200: {
          description: "Plain text.",
          content: { [response.contentType]: { schema: { type: "string" } } },
        },
      };
    case "lines":
      return {
        200: {
          description: "A stream of newline-delimited JSON. Empty lines are keepalives.",
          content: { "application/x-ndjson": { schema: schemas.response(response.item) } },
        },
      };
    case "bytes":
      return { 200: { description: "A stream of bytes.", content: { [response.contentType]: {} } } };
    case "upgrade":
      return {
        101: {
          description: `Requires the \`Connection: Upgrade\` and \`Upgrade: ${upgradeProtocol}\` headers. The connection then ${response.isRaw ? "carries a raw byte stream" : "switches to HTTP/2. See docs/internals/channels.md"}.`,
        },
      };
  }
}

function jsonContent(schema: Json): Json {
  return { "application/json": { schema } };
}
