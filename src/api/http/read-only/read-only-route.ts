import { isWeftError, WeftError, withoutPrivateText } from "../../../core/index.ts";
import type { AnyRoute } from "../route.ts";
import { readOnlyViews } from "./allowlist.ts";
import { checkFilters } from "./check-filters.ts";
import type { View } from "./view.ts";

/** Returns the route that the read-only socket serves in place of `route`. */
export function readOnlyRoute(route: AnyRoute): AnyRoute {
  const view = readOnlyViews[route.operation];
  if (view === undefined) return { ...route, admit: refuse, run: refuse };
  const isStream = route.response.kind === "lines" || route.response.kind === "bytes";
  return {
    ...route,
    async run(service, input) {
      checkFilters(input.query);
      try {
        const result = await route.run(service, input);
        return isStream ? viewEach(result as AsyncIterable<unknown>, view) : view(result); // guaranteed by the route's type
      } catch (error) {
        throw publicError(error);
      }
    },
  };
}

function refuse(): never {
  throw new WeftError(
    "READ_ONLY",
    "permission denied: you have read-only access, which covers status, lists, logs, events, flows and the map. " +
      "Anything that makes changes, sends traffic or shows settings requires root or the weft group",
  );
}

async function* viewEach(items: AsyncIterable<unknown>, view: View): AsyncGenerator<unknown> {
  try {
    for await (const item of items) yield view(item);
  } catch (error) {
    throw publicError(error);
  }
}

/** Drops an error's details, and the message of an unexpected one, which may quote a record. The log gets the cause. */
function publicError(cause: unknown): WeftError {
  return isWeftError(cause) && cause.kind !== "Internal"
    ? new WeftError(cause.code, withoutPrivateText(cause.message), { cause })
    : new WeftError("INTERNAL", "internal error. The daemon's log has the details", { cause });
}
