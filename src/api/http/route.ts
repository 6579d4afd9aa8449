import { z } from "zod";
import type { HostService, PlannedService, Upgrade } from "../host-service.ts";
import { Filters } from "../schema/index.ts";

/** The form of a route's answer when the request succeeds. */
export type AnswerShape =
  /** One JSON document. */
  | { readonly kind: "json"; readonly status: 200 | 201; readonly schema: z.ZodType }
  /** A JSON array, sent in pieces. */
  | { readonly kind: "list"; readonly item: z.ZodType }
  /** Status 204. */
  | { readonly kind: "nothing" }
  | { readonly kind: "text"; readonly contentType: string }
  /** A stream with one JSON document per line. Empty lines only show that the daemon is alive. */
  | { readonly kind: "lines"; readonly item: z.ZodType }
  /** A stream of bytes. */
  | { readonly kind: "bytes"; readonly contentType: string }
  /** Status 101. The connection then carries bytes in both directions (RFC 9110 §7.8). */
  | { readonly kind: "upgrade" };

/** The type that a route's `run` returns for an answer of this form. */
type AnswerOf<A extends AnswerShape> = A extends {
  readonly kind: "json";
  readonly schema: infer S extends z.ZodType;
}
  ? z.output<S>
  : A extends { readonly kind: "list"; readonly item: infer S extends z.ZodType }
    ? readonly z.output<S>[]
    : A extends { readonly kind: "nothing" }
      ? unknown // the result is not sent
      : A extends { readonly kind: "text" }
        ? string
        : A extends { readonly kind: "lines"; readonly item: infer S extends z.ZodType }
          ? AsyncIterable<z.output<S>>
          : A extends { readonly kind: "upgrade" }
            ? Upgrade
            : AsyncIterable<Uint8Array>;

/** A request that has passed its route's schemas. */
export interface RouteInput<Query, Body> {
  /** The name or id in the path; empty when the path has none. */
  readonly reference: string;
  readonly query: Query;
  readonly body: Body;
  /** Fires when the client disconnects or the server closes. Operations that change something ignore it and finish. */
  readonly signal: AbortSignal;
}

/** What is known of a request before its body is read. */
export interface RequestHead {
  /** The token of the header `Authorization: Bearer TOKEN`. Empty if there is none. */
  readonly token: string;
  /** The most bytes that the body can have. */
  readonly bodyBytes: number;
}

/** One operation of an HTTP interface: request, checks and answer. OpenAPI and the client are made from it. */
export interface Route<
  Service,
  Query extends z.ZodObject = z.ZodObject,
  Body extends z.ZodType = z.ZodType,
  Answer extends AnswerShape = AnswerShape,
> {
  readonly method: "GET" | "POST" | "DELETE";
  /** The path in OpenAPI's notation, with at most one `{name}`. */
  readonly path: string;
  /** The operationId in OpenAPI, and the name of the client's method. */
  readonly operation: string;
  /** One line of documentation, for OpenAPI and for the client's method. */
  readonly summary: string;
  readonly query?: Query;
  readonly body?: Body;
  /** The size of the largest body, if it is not the server's usual limit. */
  readonly bodyBytes?: number;
  /** Throws unless the client may make the request. It runs before the query and the body are read. */
  admit?(service: Service, head: RequestHead): Promise<void> | void;
  readonly answer: Answer;
  /** The metrics leave out this operation, because it answers at once or waits for an event. */
  readonly notMeasured?: true;
  run(
    service: Service,
    input: RouteInput<z.output<Query>, z.output<Body>>,
  ): AnswerOf<Answer> | Promise<AnswerOf<Answer>>;
}

/** A route without the types of its own schemas, which {@link routeFor} has checked. */
export type AnyRoute<Service = HostService> = Omit<Route<Service>, "run"> & {
  /** Only {@link plannedRoute} sets it. */
  readonly isPlanned?: true;
  run(service: Service, input: RouteInput<unknown, unknown>): unknown;
};

/**
 * Returns a function that checks the types of a route's `run` against the route's schemas, and returns the route without
 * these types.
 */
function routeFor<Service>() {
  return <Query extends z.ZodObject, Body extends z.ZodType, Answer extends AnswerShape>(
    definition: Route<Service, Query, Body, Answer>,
  ): AnyRoute<Service> => definition as unknown as AnyRoute<Service>; // `run` only gets input that has passed these schemas
}

/** A route of the daemon's interface on its Unix socket. POST /v1/plan refuses it. */
export const route = routeFor<HostService>();

/** A route that POST /v1/plan can also try on a copy of the host. So it may use only the parts that the copy has. */
export function plannedRoute<Query extends z.ZodObject, Body extends z.ZodType, Answer extends AnswerShape>(
  definition: Route<PlannedService, Query, Body, Answer>,
): AnyRoute {
  return { ...routeFor<PlannedService>()(definition), isPlanned: true };
}

// Query parameters arrive as strings. `meta` gives OpenAPI their real type, which overrides the type of the schema.

/** A boolean parameter. True for `?all`, `?all=1` and `?all=true`; false for `0`, `false` and a missing parameter. */
export function flag(description: string) {
  return z
    .string()
    .optional()
    .transform((text, context) => {
      const on = text === undefined ? false : switches.get(text);
      if (on !== undefined) return on;
      context.issues.push({ code: "custom", message: "expected true, 1, false or 0", input: text });
      return z.NEVER;
    })
    .meta({ type: "boolean", description });
}

const switches = new Map([
  ["", true],
  ["1", true],
  ["true", true],
  ["0", false],
  ["false", false],
]);

/** A whole number without sign or spaces. */
const wholeNumber = z
  .string()
  .regex(/^\d{1,9}$/, "expected a whole number of at most 9 digits")
  .transform(Number);

/** Seconds until SIGKILL. */
export const Seconds = wholeNumber.optional().meta({
  type: "integer",
  minimum: 0,
  maximum: 999_999_999,
  description: "Seconds until SIGKILL. Default: the sandbox's StopTimeout.",
});

/** A number of lines; undefined for all lines. */
export const Tail = z
  .union([z.literal("all").transform(() => undefined), wholeNumber], {
    error: "expected a whole number of at most 9 digits, or all",
  })
  .optional()
  .meta({ description: "The number of lines from the end, or `all`. Default: all." });

/** A time in a command's output. */
export const LogTime = z
  .string()
  .optional()
  .meta({ description: "RFC 3339, seconds since 1970, or a duration before now, such as 10m." });

/** Filters as JSON text, as in Docker's API: `?filters={"driver":["bridge"]}`. */
export const FiltersText = z
  .string()
  .default("{}")
  .transform((text, context) => {
    const filters = Filters.safeParse(parse(text));
    if (filters.success) return filters.data;
    context.issues.push({
      code: "custom",
      message: 'expected JSON with lists of strings, such as {"driver":["bridge"]}',
      input: text,
    });
    return z.NEVER;
  });

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined; // the schema then refuses the text, and shows the right form
  }
}
