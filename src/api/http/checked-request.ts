import type { IncomingMessage, ServerResponse } from "node:http";
import { setImmediate } from "node:timers/promises";
import { z } from "zod";
import { isWeftError, KeyedLock, parseForeignJson, WeftError } from "../../core/index.ts";
import type { HttpLimits } from "./http-options.ts";

/** A request that arrived on a connection. */
export interface Exchange {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly limits: HttpLimits;
  /** The client waits for `100 Continue` before it sends the body (Expect: 100-continue). */
  readonly awaitsContinue: boolean;
}

const jsonType = /^application\/json *(?:; *charset="?utf-8"? *)?$/i;

/** Whether a request announces a body (RFC 9112 §6.3). */
export function hasBody(incoming: IncomingMessage): boolean {
  const length = incoming.headers["content-length"];
  return incoming.headers["transfer-encoding"] !== undefined || (length !== undefined && length !== "0");
}

/**
 * Reads the whole body of a request and parses it as JSON. Throws UNSUPPORTED_MEDIA_TYPE, BODY_TOO_LARGE and
 * INVALID_REQUEST, and ABORTED when the connection closes before the end of the body.
 */
export async function readJson(
  { incoming, outgoing, limits, awaitsContinue }: Exchange,
  bodyBytes = limits.bodyBytes,
): Promise<unknown> {
  const type = incoming.headers["content-type"] ?? "";
  if (hasBody(incoming) && !jsonType.test(type))
    throw new WeftError(
      "UNSUPPORTED_MEDIA_TYPE",
      `unsupported Content-Type ${JSON.stringify(type)}: it should be application/json`,
    );
  if (Number(incoming.headers["content-length"] ?? 0) > bodyBytes) throw tooLarge(bodyBytes);
  if (awaitsContinue) outgoing.writeContinue();
  const bytes = await readBody(incoming, bodyBytes);
  if (bytes.length > smallBodyBytes) await turnToParse(incoming.socket.remoteAddress ?? "");
  return parseBody(bytes);
}

/** A body of this size takes a millisecond at most to parse and check. */
const smallBodyBytes = 4096;
const parsingTurns = new KeyedLock();

/**
 * Resolves for one caller in each round of the event loop, and the clients' addresses take turns. A client can hold back the last
 * bytes of many bodies and send them at once. Parsing them without a break would take seconds.
 */
function turnToParse(address: string): Promise<void> {
  return parsingTurns.run(`from ${address}`, () => parsingTurns.run("all", () => setImmediate()));
}

/** Stops reading when more than `limit` bytes have arrived. */
function readBody(incoming: IncomingMessage, limit: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let length = 0;
    const leave = () => {
      incoming.off("data", take).off("end", end).off("close", lost).off("error", lost);
    };
    const take = (chunk: Buffer) => {
      chunks.push(chunk);
      length += chunk.length;
      if (length <= limit) return;
      leave();
      incoming.pause();
      reject(tooLarge(limit));
    };
    const end = () => {
      leave();
      resolve(Buffer.concat(chunks, length));
    };
    const lost = () => {
      leave();
      reject(new WeftError("ABORTED", "the client disconnected before the end of its request"));
    };
    incoming.on("data", take).on("end", end).on("close", lost).on("error", lost);
    if (incoming.destroyed) lost(); // the client left while it waited for its admission
  });
}

/** Refuses also invalid UTF-8, and the key `__proto__`, because assigning it would replace an object's prototype. */
function parseBody(bytes: Uint8Array): unknown {
  if (bytes.length === 0)
    throw new WeftError("INVALID_REQUEST", "invalid request: body: missing; expected a JSON object");
  try {
    const text = utf8.decode(bytes);
    return parseForeignJson(text, text.includes("__proto__") ? refuseProto : undefined);
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new WeftError("INVALID_REQUEST", `invalid request: body: expected JSON, ${why}`, { cause });
  }
}

const utf8 = new TextDecoder("utf-8", { fatal: true });

function refuseProto(key: string, value: unknown): unknown {
  if (key === "__proto__") throw new SyntaxError('without the key "__proto__"');
  return value;
}

function tooLarge(limit: number): WeftError {
  return new WeftError("BODY_TOO_LARGE", `the request's body is too large: the limit is ${limit} bytes`);
}

/** The most errors that one message lists. */
const maxErrors = 5;
/** The most characters of a value that a message shows. */
const maxValueLength = 60;

/**
 * Parses `value` with `schema` and fills in defaults. `where` is the value's origin in messages: "body" or "query".
 * Throws INVALID_REQUEST. Message and details name each invalid field, its value, and what was expected.
 */
export function check<S extends z.ZodType>(schema: S, value: unknown, where: string): z.output<S> {
  try {
    return parse(schema, value, where);
  } catch (cause) {
    if (isWeftError(cause)) throw cause;
    // A schema throws too, for example if it compares the `length` of an object.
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
  /** `Networks[0].IPv4Address`; the origin, such as "body", when the error concerns the whole value. */
  readonly field: string;
  readonly problem: string;
}

function fieldErrorOf(issue: z.core.$ZodIssue, schema: z.ZodType, where: string): FieldError {
  const field = fieldOf(issue.path, where);
  if (issue.code === "unrecognized_keys") {
    const unknown = issue.keys.map((key) => JSON.stringify(key)).join(", ");
    const known = knownKeys(schema, issue.path);
    const right = known.length === 0 ? "none are allowed" : `known are ${known.join(", ")}`;
    return { field, problem: `unknown ${where === "query" ? "parameter" : "field"} ${unknown}; ${right}` };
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
  int: "a whole number",
  boolean: "true or false",
  array: "a list",
  object: "an object",
  record: "an object",
};

function typeName(type: string): string {
  return typeNames[type] ?? type;
}

/** Formats a value for a message and shortens it. */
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
