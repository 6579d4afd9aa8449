import { isWeftError } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError } from "../failures.ts";

/** Prefixes a policy warning with the `FILE:LINE` of the field that it starts with. */
export function withLocation(locations: ReadonlyMap<string, string>, warning: string): string {
  const found = [...locations].findLast(([part]) => warning.startsWith(`${part}: `));
  return found === undefined ? warning : `${found[1]}: ${warning}`;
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
  // `parts` has the subject of each problem. `part` applies to the whole error, e.g. `service shop_db`.
  const { problems, parts, part } = error.details;
  const lines = (Array.isArray(problems) ? problems.map(String) : [error.message]).map((message, at) => {
    const location = locations.get(String(Array.isArray(parts) ? parts[at] : part));
    return location === undefined ? message : `${location}: ${message}`;
  });
  if (lines.length === 1 && lines[0] === error.message) throw error;
  for (const line of lines) await context.printError(line);
  throw new ExitError(1);
}
