// Logs who made each sensitive request. The daemon that the caller connected to writes the line, because only
// it knows the caller's UID. Requests that it forwards to other nodes are not logged again.

import type { HttpLog } from "./http-options.ts";
import type { AnyRoute, RouteInput } from "./route.ts";

/** Names come from the caller, so limit how much of the log they can fill. */
const maxNameLength = 256;

/** Returns a function that logs the request's outcome. It gets no `input` if the request was invalid. */
export function outcomeLogger(
  log: HttpLog,
  { operation, sensitive }: AnyRoute,
  uid: number,
  reference: string,
) {
  return (outcome: string, input?: RouteInput<unknown, unknown>, result?: unknown): void => {
    const names = typeof sensitive === "function" && input ? sensitive(input, result) : {};
    if (names === undefined) return;
    const target = (names.target ?? reference).slice(0, maxNameLength) || undefined;
    log.info({ component: "audit", uid, operation, ...names, target, outcome }, "sensitive request");
  };
}
