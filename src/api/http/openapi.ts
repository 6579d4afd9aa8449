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
    description: "The request was refused and changed nothing.",
    content: jsonContent(schemas.answer(ErrorBody)),
  };
  const document = {
    openapi: "3.1.1",
    info: {
      title: "weft",
      description:
        "The interface of the daemon on one host. It listens on a Unix socket, /run/weft/weft.sock. " +
        "The daemon refuses requests with fields that are not described here. In later versions, answers may have more fields.",
      version: "1",
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    servers: [{ url: "http://localhost", description: "The Unix socket. The host name has no meaning." }],
    paths,
    components: { responses: { Refusal: errorResponse } },
  };
  return schemas.resolve(document);
}

function pathItem(path: string): Record<string, unknown> {
  const name = path.match(/\{(\w+)\}/)?.[1];
  if (name === undefined) return {};
  const description = `The ${name}'s name, its id, or the beginning of its id.`;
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
          "Filters as JSON. An object must match every key. For each key it must match at least one value, but for `label` all values. For a key with `!` at its end, such as `label!`, it must match none.",
        content: jsonContent({ $ref: "#/components/schemas/Filters" }),
      };
    const type = param as z.ZodType; // a shape's values are schemas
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
          description: response.status === 201 ? "Created." : "Done.",
          content: jsonContent(schemas.answer(response.schema)),
        },
      };
    case "list":
      return {
        200: { description: "The list.", content: jsonContent(schemas.answer(z.array(response.item))) },
      };
    case "nothing":
      return { 204: { description: "Done." } };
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
          description:
            "A stream with one JSON document per line. Empty lines only show that the daemon is alive.",
          content: { "application/x-ndjson": { schema: schemas.answer(response.item) } },
        },
      };
    case "bytes":
      return { 200: { description: "A stream of bytes.", content: { [response.contentType]: {} } } };
    case "upgrade":
      return {
        101: {
          description: `The request needs the headers \`Connection: Upgrade\` and \`Upgrade: ${upgradeProtocol}\`. The connection then carries HTTP/2, as docs/internals/channels.md describes.`,
        },
      };
  }
}

function jsonContent(schema: Json): Json {
  return { "application/json": { schema } };
}
