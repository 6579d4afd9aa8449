import { z } from "zod";

/** Keys and values that users choose, such as labels and driver options. */
export const StringMap = z.record(z.string(), z.string());

/** A time in UTC, in RFC 3339 format with ms: `2026-11-21T16:07:06.123Z`. Empty when there is none. */
export const Time = z.string();

/**
 * Filters of a list, as in Docker's API. An object must match every key, and for each key at least one of the values.
 * Only for `label` it must match all values, which are `key` or `key=value`. A key with `!` at its end, such as `label!`,
 * excludes the objects that match one of its values.
 */
export const Filters = z.record(z.string(), z.array(z.string())).meta({ id: "Filters" });
export type Filters = z.infer<typeof Filters>;

/** A duration of up to a day. */
export const Seconds = z.number().min(0).max(86_400);
