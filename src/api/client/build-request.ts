import { WeftError } from "../../core/index.ts";
import type { Filters } from "../schema/index.ts";
import type { ApiRequest } from "./connection.ts";

type Query = Readonly<Record<string, string | number | boolean | Filters | undefined>>;

interface CallInput {
  /** Name or ID to substitute for `{…}` in the route's path. */
  readonly reference?: string;
  readonly query?: Query | undefined;
  readonly body?: unknown;
}

export type Call = readonly [method: ApiRequest["Method"], path: string, input?: CallInput];

/** Builds the HTTP request for a call. Throws INVALID_NAME if the reference is not a valid path segment. */
export function requestOf(...[method, path, input = {}]: Call): ApiRequest {
  const { reference = "", query = {}, body } = input;
  const Path = path.replace(/\{\w+\}/, () => segment(reference)) + queryString(query);
  return { Method: method, Path, Body: body };
}

/** Omits undefined values, false values and empty filters. */
function queryString(query: Query): string {
  const params: string[] = [];
  for (const [key, value] of Object.entries(query)) {
    if (value === undefined || value === false) continue;
    if (typeof value !== "object") params.push(`${key}=${encodeURIComponent(value)}`);
    else if (Object.keys(value).length > 0)
      params.push(`${key}=${encodeURIComponent(JSON.stringify(value))}`);
  }
  return params.length === 0 ? "" : `?${params.join("&")}`;
}

/** Escapes a path segment. Rejects "", "." and "..", which WHATWG URL parsers drop even if escaped. */
function segment(reference: string): string {
  if (reference === "" || reference === "." || reference === "..")
    throw new WeftError(
      "INVALID_NAME",
      `invalid reference ${JSON.stringify(reference)}: must be a name, ID, or ID prefix`,
    );
  return encodeURIComponent(reference);
}
