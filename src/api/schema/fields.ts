import { z } from "zod";

/** User-defined key-value pairs, such as labels and driver options. */
export const StringMap = z.record(z.string(), z.string());

/** An RFC 3339 UTC timestamp with milliseconds (`2026-11-21T16:07:06.123Z`), or empty if unset. */
export const Time = z.string();

/**
 * List filters, as in the Docker API. Keys are ANDed and a key's values are ORed, except that all `label`
 * values (`key` or `key=value`) must match. A trailing `!`, as in `label!`, excludes objects that match any
 * of the key's values.
 */
export const Filters = z.record(z.string(), z.array(z.string())).meta({ id: "Filters" });
export type Filters = z.infer<typeof Filters>;

/** A duration of up to a day. */
export const Seconds = z.number().min(0).max(86_400);
