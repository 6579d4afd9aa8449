import { z } from "zod";
import { WeftError } from "../../../core/index.ts";
import { Filters } from "../../schema/index.ts";
import { visibleLabels } from "./allowlist.ts";

const FilteredQuery = z.object({ filters: Filters.default({}) }).prefault({});

/** A group or a second repetition can make a regular expression backtrack for hours, which would stall the daemon. */
const costlyPattern = /\(|[*+?{].*[*+?{]/s;

/** Throws READ_ONLY if a query's filters could confirm a guess at a hidden label value, or stall the daemon. */
export function checkFilters(query: unknown): void {
  for (const [key, values] of Object.entries(FilteredQuery.parse(query).filters))
    for (const value of values) {
      const [label = "", labelValue] = value.split("=");
      if (key.includes("label") && labelValue !== undefined && !visibleLabels.includes(label))
        throw refusal(key, value, `the value of that label is hidden. Use ${key}=${label}`);
      if (costlyPattern.test(value))
        throw refusal(key, value, "a pattern can have no parentheses, and only one of *, +, ? and {}");
    }
}

function refusal(key: string, value: string, reason: string): WeftError {
  return new WeftError("READ_ONLY", `cannot filter by ${key}=${value} with read-only access: ${reason}`);
}
