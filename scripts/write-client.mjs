// Generates src/api/client/weft-client.ts from the daemon's routes; --check verifies it instead. The client
// can't import the routes at runtime, because loading zod and hono would slow CLI startup.
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { z } from "zod";
import { FiltersParam, Tail } from "../src/api/http/route.ts";
import { routes } from "../src/api/http/routes/index.ts";
import * as schemas from "../src/api/schema/index.ts";
import { writeOrCheck } from "./generated-file.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const path = "src/api/client/weft-client.ts";
const schemaNames = new Map(Object.entries(schemas).map(([name, schema]) => [schema, `api.${name}`]));

const text = formatted(`// Generated from src/api/http/routes by \`npm run generate openapi\`. Do not edit.
import type { Duplex } from "node:stream";
import type { z } from "zod";
import type * as api from "../schema/index.ts";
import { BaseClient } from "./base-client.ts";
import type { Channel } from "./channel.ts";

/**
 * Client for the daemon API over its Unix socket, with one method per route. Arguments are the name or ID in
 * the path, the body, and the query, in that order, omitting any that the route does not use.
 *
 * If the daemon rejects a request, the method throws the daemon's WeftError. Any method can also throw:
 * - DAEMON_UNREACHABLE or DAEMON_FORBIDDEN if the request could not be sent.
 * - RESPONSE_LOST if no complete response was received. The request may still have taken effect.
 * - ABORTED if the client's signal was aborted.
 */
export class WeftClient extends BaseClient {
${routes.map(methodOf).join("\n")}
}
`);

writeOrCheck("openapi", path, text);

function methodOf(route) {
  const parameters = parametersOf(route);
  const { reader, type } = resultOf(route.response);
  const call = [JSON.stringify(route.method), JSON.stringify(route.path)];
  if (parameters.length > 0) call.push(`{ ${parameters.map(({ field }) => field).join(", ")} }`);
  const declarations = parameters.map(({ declaration }) => declaration).join(", ");
  return `/** ${route.summary} */
    readonly ${route.operation} = (${declarations}): ${type} => this.${reader}(${call.join(", ")});`;
}

/** Returns a route method's parameters. Each has a declaration and a field to pass to BaseClient. */
function parametersOf({ path, body, query }) {
  const parameters = [];
  const name = /\{(\w+)\}/.exec(path)?.[1];
  if (name !== undefined) parameters.push({ declaration: `${name}: string`, field: `reference: ${name}` });
  if (body !== undefined)
    parameters.push({ declaration: `body: z.input<typeof ${nameOf(body)}>`, field: "body" });
  if (query !== undefined) parameters.push({ declaration: queryDeclaration(query), field: "query" });
  return parameters;
}

function queryDeclaration({ shape }) {
  const fields = Object.entries(shape).map(([name, schema]) => {
    const docstring = schema.description === undefined ? "" : `\n/** ${schema.description} */\n`;
    const type = queryType(schema);
    return (
      docstring +
      (schema.isOptional() ? `readonly ${name}?: ${type} | undefined;` : `readonly ${name}: ${type};`)
    );
  });
  const isOptional = Object.values(shape).every((schema) => schema.isOptional());
  return `query${isOptional ? "?" : ""}: { ${fields.join(" ")} }`;
}

/** Returns the caller-facing type of a query parameter. The schema's input type is always a string. */
function queryType(schema) {
  if (schema === FiltersParam) return "api.Filters";
  if (schema === Tail) return 'number | "all"';
  if (schemaNames.has(schema)) return nameOf(schema);
  const { type } = z.toJSONSchema(schema, { io: "input" });
  if (type === "integer") return "number";
  if (type === "string" || type === "boolean") return type;
  throw new Error(`unsupported query parameter type ${type}. Add it to queryType`);
}

/** Returns the BaseClient method that reads this kind of response, and its return type. */
function resultOf(response) {
  switch (response.kind) {
    case "json":
      return { reader: "json", type: `Promise<${nameOf(response.schema)}>` };
    case "list":
      return { reader: "json", type: `Promise<readonly ${nameOf(response.item)}[]>` };
    case "nothing":
      return { reader: "json", type: "Promise<void>" };
    case "text":
      return { reader: "text", type: "Promise<string>" };
    case "lines":
      return { reader: "lines", type: `AsyncGenerator<${nameOf(response.item)}>` };
    case "bytes":
      return { reader: "bytes", type: "AsyncGenerator<Uint8Array>" };
    case "upgrade":
      if (response.isRaw) return { reader: "duplex", type: "Promise<Duplex>" };
      return { reader: "channel", type: "Promise<Channel>" };
  }
}

function nameOf(schema) {
  if (!schemaNames.has(schema))
    throw new Error("src/api/schema must export every request and response schema, along with its type");
  return schemaNames.get(schema);
}

function formatted(source) {
  const options = { cwd: root, input: source, encoding: "utf8" };
  return execFileSync(`${root}node_modules/.bin/biome`, ["format", `--stdin-file-path=${path}`], options);
}
