import { z } from "zod";
import { tryParseJson } from "../../core/index.ts";
import type { DryRunService, HostService, UpgradeHandler } from "../host-service.ts";
import { Filters } from "../schema/index.ts";

/** The format of a route's success response. */
export type ResponseShape =
  | { readonly kind: "json"; readonly status: 200 | 201; readonly schema: z.ZodType }
  /** A JSON array, streamed in chunks. */
  | { readonly kind: "list"; readonly item: z.ZodType }
  /** Status 204. */
  | { readonly kind: "nothing" }
  | { readonly kind: "text"; readonly contentType: string }
  /** An NDJSON stream. Blank lines are heartbeats. */
  | { readonly kind: "lines"; readonly item: z.ZodType }
  | { readonly kind: "bytes"; readonly contentType: string }
  /** Status 101, followed by a bidirectional byte stream (RFC 9110 §7.8). It carries a channel unless `isRaw`. */
  | { readonly kind: "upgrade"; readonly isRaw?: true };

/** The handler's return type for a given response format. */
type ResultOf<A extends ResponseShape> = A extends {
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
            ? UpgradeHandler
            : AsyncIterable<Uint8Array>;

/** A request that has been validated against its route's schemas. */
export interface RouteInput<Query, Body> {
  /** The name or ID from the path, or empty if the path has no parameter. */
  readonly reference: string;
  readonly query: Query;
  readonly body: Body;
  /** Fires on client disconnect or server shutdown. Writes ignore it and run to completion. */
  readonly signal: AbortSignal;
}

/** Fields for a sensitive request's log line: names, never data. `target` defaults to the path's parameter. */
type LoggedNames = { readonly target?: string } & Readonly<Record<string, unknown>>;

/** Defines one HTTP endpoint. The OpenAPI document and the client are generated from these. */
export interface HttpRoute<
  Service,
  Query extends z.ZodObject = z.ZodObject,
  Body extends z.ZodType = z.ZodType,
  Shape extends ResponseShape = ResponseShape,
> {
  readonly method: "GET" | "POST" | "DELETE";
  /** OpenAPI path template with at most one `{name}` parameter. */
  readonly path: string;
  /** The OpenAPI operationId and the name of the generated client method. */
  readonly operation: string;
  /** One-line description for OpenAPI and the generated client method. */
  readonly summary: string;
  readonly query?: Query;
  readonly body?: Body;
  /** Overrides the server's maximum body size. */
  readonly bodyBytes?: number;
  readonly response: Shape;
  /** Excludes the route from latency metrics. Used for trivial and long-polling routes. */
  readonly notMeasured?: true;
  /**
   * Logs each request with the caller's UID. A function adds fields, or returns undefined if this request is
   * not sensitive. It gets no `result` if the request failed.
   */
  readonly sensitive?:
    | true
    | ((
        input: RouteInput<z.output<Query>, z.output<Body>>,
        result?: ResultOf<Shape>,
      ) => LoggedNames | undefined);
  run(
    service: Service,
    input: RouteInput<z.output<Query>, z.output<Body>>,
  ): ResultOf<Shape> | Promise<ResultOf<Shape>>;
}

/** A route with its schema types erased after {@link route} has checked them. */
export type AnyRoute = Omit<HttpRoute<HostService>, "run" | "sensitive"> & {
  readonly sensitive?:
    | true
    | ((input: RouteInput<unknown, unknown>, result: unknown) => LoggedNames | undefined);
  /** Set only by {@link dryRunRoute}. */
  readonly canDryRun?: true;
  /** Throws to refuse a request before it is read or validated. */
  admit?(): void;
  run(service: HostService, input: RouteInput<unknown, unknown>): unknown;
};

/** Defines a daemon API route that does not support dry runs (POST /v1/plan). */
export function route<Query extends z.ZodObject, Body extends z.ZodType, Shape extends ResponseShape>(
  definition: HttpRoute<HostService, Query, Body, Shape>,
): AnyRoute {
  return definition as unknown as AnyRoute; // `run` only receives validated input
}

/** Defines a route that supports dry runs (POST /v1/plan), so it may only use `DryRunService`. */
export function dryRunRoute<Query extends z.ZodObject, Body extends z.ZodType, Shape extends ResponseShape>(
  definition: HttpRoute<DryRunService, Query, Body, Shape>,
): AnyRoute {
  return { ...route(definition), canDryRun: true };
}

// Query parameters are parsed from strings, so each schema below uses `meta` to declare its OpenAPI type.

/**
 * A boolean parameter. True for `?all`, `?all=1` and `?all=true`; false for `0`, `false` and a missing
 * parameter.
 */
export function flag(description: string) {
  return z
    .string()
    .optional()
    .transform((text, context) => {
      const on = text === undefined ? false : booleans.get(text);
      if (on !== undefined) return on;
      context.issues.push({ code: "custom", message: "expected true, 1, false or 0", input: text });
      return z.NEVER;
    })
    .meta({ type: "boolean", description });
}

const booleans = new Map([
  ["", true],
  ["1", true],
  ["true", true],
  ["0", false],
  ["false", false],
]);

const wholeNumber = z
  .string()
  .regex(/^\d{1,9}$/, "expected a whole number of at most 9 digits")
  .transform(Number);

export const Seconds = wholeNumber.optional().meta({
  type: "integer",
  minimum: 0,
  maximum: 999_999_999,
  description: "Seconds to wait before sending SIGKILL. Default: the container's StopTimeout.",
});

export const DeployNumber = wholeNumber
  .optional()
  .meta({ type: "integer", minimum: 1, description: "The deploy's number. Default: the latest." });

/** A line count, or undefined for all lines. */
export const Tail = z
  .union([z.literal("all").transform(() => undefined), wholeNumber], {
    error: "expected a whole number of at most 9 digits, or all",
  })
  .optional()
  .meta({ description: "Number of lines to return from the end of the logs, or `all`. Default: all." });

/** The `since` or `until` bound of a log query. */
export const LogTime = z
  .string()
  .optional()
  .meta({ description: "An RFC 3339 timestamp, a Unix timestamp, or a relative time such as 10m." });

/** JSON-encoded filters, as in the Docker API: `?filters={"driver":["bridge"]}`. */
export const FiltersParam = z
  .string()
  .default("{}")
  .transform((text, context) => {
    const filters = Filters.safeParse(tryParseJson(text));
    if (filters.success) return filters.data;
    context.issues.push({
      code: "custom",
      message: 'expected a JSON map of string lists, such as {"driver":["bridge"]}',
      input: text,
    });
    return z.NEVER;
  });
