import type { IncomingMessage, ServerResponse } from "node:http";
import { z } from "zod";
import { isWeftError, messageOf, parseUntrustedJson, WeftError } from "../../core/index.ts";
import type { HttpLimits } from "./http-options.ts";

export interface HttpExchange {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly limits: HttpLimits;
  /** The client waits for `100 Continue` before it sends the body (Expect: 100-continue). */
  readonly awaitsContinue: boolean;
}

const jsonType = /^application\/json *(?:; *charset="?utf-8"? *)?$/i;

/** Whether the request headers indicate a body (RFC 9112 §6.3). */
export function hasBody(incoming: IncomingMessage): boolean {
  const length = incoming.headers["content-length"];
  return incoming.headers["transfer-encoding"] !== undefined || (length !== undefined && length !== "0");
}

/**
 * Reads the request body and parses it as JSON. Throws UNSUPPORTED_MEDIA_TYPE, BODY_TOO_LARGE,
 * INVALID_REQUEST, or ABORTED if the connection closes mid-body.
 */
export async function readJson(
  { incoming, outgoing, limits, awaitsContinue }: HttpExchange,
  bodyBytes = limits.bodyBytes,
): Promise<unknown> {
  const type = incoming.headers["content-type"] ?? "";
  if (hasBody(incoming) && !jsonType.test(type))
    throw new WeftError(
      "UNSUPPORTED_MEDIA_TYPE",
      `unsupported Content-Type ${JSON.stringify(type)}: must be application/json`,
    );
  if (Number(incoming.headers["content-length"] ?? 0) > bodyBytes) throw tooLarge(bodyBytes);
  if (awaitsContinue) outgoing.writeContinue();
  const bytes = await readBody(incoming, bodyBytes);
  return parseBody(bytes);
}

/** Stops reading when more than `limit` bytes have arrived. */
async function readBody(incoming: IncomingMessage, limit: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    // Destroying the request would close the connection before the error response is sent.
    for await (const chunk of incoming.iterator({ destroyOnReturn: false })) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > limit) break;
    }
  } catch (cause) {
    throw new WeftError("ABORTED", "the client disconnected before sending the full request", { cause });
  }
  if (length > limit) throw tooLarge(limit);
  return Buffer.concat(chunks, length);
}

/** Parses a JSON body. Rejects invalid UTF-8 and, to prevent prototype pollution, `__proto__` keys. */
function parseBody(bytes: Uint8Array): unknown {
  if (bytes.length === 0)
    throw new WeftError("INVALID_REQUEST", "invalid request: missing body; expected a JSON object");
  try {
    const text = utf8.decode(bytes);
    return parseUntrustedJson(text, text.includes("__proto__") ? rejectProto : undefined);
  } catch (cause) {
    const message = `invalid request: cannot parse the JSON body (${messageOf(cause)})`;
    throw new WeftError("INVALID_REQUEST", message, { cause });
  }
}

const utf8 = new TextDecoder("utf-8", { fatal: true });

function rejectProto(key: string, value: unknown): unknown {
  if (key === "__proto__") throw new SyntaxError('key "__proto__" is not allowed');
  return value;
}

function tooLarge(limit: number): WeftError {
  return new WeftError("BODY_TOO_LARGE", `request body is too large: the limit is ${limit} bytes`);
}

/** Maximum number of validation errors per message. */
const maxErrors = 5;
/** Values longer than this are truncated in error messages. */
const maxValueLength = 60;

/**
 * Validates `value` against `schema` and applies defaults. `where` ("body" or "query") labels it in messages.
 * Throws INVALID_REQUEST, listing each invalid field with its actual and expected value.
 */
export function check<S extends z.ZodType>(schema: S, value: unknown, where: string): z.output<S> {
  try {
    return parse(schema, value, where);
  } catch (cause) {
    if (isWeftError(cause)) throw cause;
    // Even safeParse() can throw, for example when a schema compares an object's `length`.
    throw new WeftError("INVALID_REQUEST", `invalid request: ${where}: a field has the wrong type`, {
      cause,
    });
  }
}

function parse<S extends z.ZodType>(schema: S, value: unknown, where: string): z.output<S> {
  const result = schema.safeParse(value, { reportInput: true });
  if (result.success) return result.data;
  const { issues } = result.error;
  const errors = issues.slice(0, maxErrors).map((issue) => fieldErrorOf(issue, schema, where));
  const messages = errors.map(({ field, problem }) => `${field}: ${problem}`);
  if (issues.length > maxErrors) messages.push(`and ${issues.length - maxErrors} more`);
  throw new WeftError("INVALID_REQUEST", `invalid request: ${messages.join("; ")}`, {
    details: {
      fields: Object.fromEntries(errors.map(({ field, problem }) => [field, problem])),
    },
  });
}

interface FieldError {
  /** A path like `Networks[0].IPv4Address`, or "body" or "query" for a top-level error. */
  readonly field: string;
  readonly problem: string;
}

function fieldErrorOf(issue: z.core.$ZodIssue, schema: z.ZodType, where: string): FieldError {
  const field = fieldOf(issue.path, where);
  if (issue.code === "unrecognized_keys") {
    const unknown = issue.keys.map((key) => JSON.stringify(key)).join(", ");
    const known = knownKeys(schema, issue.path);
    const hint = known.length === 0 ? "none are allowed" : `expected one of ${known.join(", ")}`;
    return { field, problem: `unknown ${where === "query" ? "parameter" : "field"} ${unknown}; ${hint}` };
  }
  if (issue.code === "invalid_type" && issue.input === undefined)
    return { field, problem: `missing; expected ${typeName(issue.expected)}` };
  return { field, problem: `${expectation(issue)}, not ${formatValue(issue.input)}` };
}

function expectation(issue: z.core.$ZodIssue): string {
  switch (issue.code) {
    case "invalid_type":
      return `expected ${typeName(issue.expected)}`;
    case "invalid_value":
      return `expected ${issue.values.map((value) => JSON.stringify(value)).join(" or ")}`;
    case "too_small":
      return `expected ${sizeText(issue.origin, issue.inclusive === false ? "more than" : "at least", issue.minimum)}`;
    case "too_big":
      return `expected ${sizeText(issue.origin, issue.inclusive === false ? "less than" : "at most", issue.maximum)}`;
    default:
      return issue.message;
  }
}

const sizeUnits: Readonly<Record<string, string>> = { string: "character", array: "item" };

function sizeText(origin: string, bound: string, size: number | bigint): string {
  const unit = sizeUnits[origin];
  if (unit === undefined) return `${bound} ${size}`;
  return `${bound} ${size} ${size === 1 ? unit : `${unit}s`}`;
}

const typeNames: Readonly<Record<string, string>> = {
  string: "a string",
  number: "a number",
  int: "an integer",
  boolean: "true or false",
  array: "a list",
  object: "an object",
  record: "an object",
};

function typeName(type: string): string {
  return typeNames[type] ?? type;
}

/** Formats and truncates a value for an error message. */
function formatValue(value: unknown): string {
  if (Array.isArray(value)) return "a list";
  if (typeof value === "object" && value !== null) return "an object";
  const text = JSON.stringify(value) ?? "nothing";
  return text.length <= maxValueLength ? text : `${text.slice(0, maxValueLength)}…`;
}

function fieldOf(path: readonly PropertyKey[], where: string): string {
  let field = "";
  for (const part of path) {
    if (typeof part === "number") field += `[${part}]`;
    else field += field === "" ? String(part) : `.${String(part)}`;
  }
  return field === "" ? where : field;
}

/** Returns the names of the fields that the object at `path` may have. */
function knownKeys(schema: z.ZodType, path: readonly PropertyKey[]): readonly string[] {
  let at: unknown = schema;
  for (const part of path) at = inner(unwrap(at), part);
  const object = unwrap(at);
  return object instanceof z.ZodObject ? Object.keys(object.shape) : [];
}

function inner(schema: unknown, part: PropertyKey): unknown {
  if (schema instanceof z.ZodObject) return schema.shape[String(part)];
  if (schema instanceof z.ZodArray) return schema.element;
  if (schema instanceof z.ZodRecord) return schema.valueType;
  return undefined;
}

function unwrap(schema: unknown): unknown {
  let at = schema;
  while (at instanceof z.ZodOptional || at instanceof z.ZodDefault || at instanceof z.ZodPrefault)
    at = at.unwrap();
  return at;
}
