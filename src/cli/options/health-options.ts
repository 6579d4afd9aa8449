import type { HealthCheck } from "../../api/index.ts";
import { count, type FieldsOf, givenFields, time } from "../weft-command.ts";

/** Options that set the `Health` field. */
export const healthOptions = {
  HealthArgs: [
    {
      flags: "--health-cmd <command>",
      help: "Check for the container's own shell",
      parse: (line: string) => (line === "" ? [] : ["/bin/sh", "-c", line]),
    },
    { flags: "--no-healthcheck", help: "Use no check, not even the image's", parse: (): string[] => [] },
  ],
  HealthInterval: time("--health-interval <duration>", "Time between two checks (default: 30s)"),
  HealthTimeout: time("--health-timeout <duration>", "Longest time of a check (default: 30s)"),
  HealthRetries: {
    flags: "--health-retries <count>",
    help: "Failures in a row that count as unhealthy (default: 3)",
    parse: count,
  },
  HealthStartPeriod: time(
    "--health-start-period <duration>",
    "Extra time for the first success (default: 0s)",
  ),
  HealthStartInterval: time(
    "--health-start-interval <time>",
    "Time between checks in the start period (default: 0.5s to 5s)",
  ),
};

/** Applies the --health-* options to an existing health check. Undefined if there is neither. */
export function healthFields(
  previous: HealthCheck | undefined,
  given: FieldsOf<typeof healthOptions>,
): HealthCheck | undefined {
  const fields = Object.entries(givenFields(healthOptions, given)).map(([key, value]) => [
    key.slice("Health".length),
    value,
  ]);
  return fields.length === 0 ? previous : { ...previous, ...Object.fromEntries(fields) };
}
