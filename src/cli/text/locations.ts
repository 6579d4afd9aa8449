import { isWeftError } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError } from "../failures.ts";

/** Prefixes a daemon message with the `FILE:LINE` of its subject, such as `service shop_db`. */
export function withLocation(locations: ReadonlyMap<string, string>, message: string): string {
  const [part, path] = message.split(": ");
  const location = locations.get(`${part}: ${path}`) ?? locations.get(part ?? "");
  return location === undefined ? message : `${location}: ${message}`;
}

/**
 * Prints each problem in an API error with its source location, then throws ExitError(1). A single error with
 * no location is rethrown unchanged.
 */
export async function failWithLocations(
  context: CliContext,
  locations: ReadonlyMap<string, string>,
  error: unknown,
): Promise<never> {
  if (!isWeftError(error)) throw error;
  const { problems } = error.details;
  const lines = (Array.isArray(problems) ? problems.map(String) : [error.message]).map((one) =>
    withLocation(locations, one),
  );
  if (lines.length === 1 && lines[0] === error.message) throw error;
  for (const line of lines) await context.printError(line);
  throw new ExitError(1);
}
