import { WeftError } from "./errors.ts";
import { parseDuration } from "./quantities.ts";

/** Formats a Unix time in ms as an RFC 3339 timestamp for the API. Returns "" for undefined. */
export function timeText(at: number | undefined): string {
  return at === undefined ? "" : new Date(at).toISOString();
}

/**
 * Parses an RFC 3339 timestamp, Unix seconds, or a duration before `now` such as `10m` or `1h30m`. Returns
 * Unix time in ms. Throws INVALID_OPTION, using `what` as the option name.
 */
export function parseTime(what: string, text: string, now: number): number {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text) * 1000;
  const ago = parseDuration(text);
  if (ago !== undefined) return now - ago;
  const time = /^\d{4}-\d{2}-\d{2}/.test(text) ? Date.parse(text) : Number.NaN;
  if (!Number.isNaN(time)) return time;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${what} ${JSON.stringify(text)}: expected a timestamp (2026-11-21T16:07:06Z), Unix time in seconds, or a relative time (10m for 10 minutes ago)`,
  );
}
