import type { HealthCheck } from "../../api/index.ts";
import { count, type FieldsOf, givenFields, time, withoutPrefix } from "../framework/weft-command.ts";

export const healthOptions = {
  HealthArgs: [
    {
      flags: "--health-cmd <command>",
      help: "Shell command to run in the container to check health",
      parse: (line: string) => (line === "" ? [] : ["/bin/sh", "-c", line]),
    },
    {
      flags: "--no-healthcheck",
      help: "Disable health checks, including the image's",
      parse: (): string[] => [],
    },
  ],
  HealthInterval: time("--health-interval <duration>", "Time between health checks (default: 30s)"),
  HealthTimeout: time("--health-timeout <duration>", "Timeout for each health check (default: 30s)"),
  HealthRetries: {
    flags: "--health-retries <count>",
    help: "Consecutive failures before reporting unhealthy (default: 3)",
    parse: count,
  },
  HealthStartPeriod: time(
    "--health-start-period <duration>",
    "Startup grace period before failures count (default: 0s)",
  ),
  HealthStartInterval: time(
    "--health-start-interval <time>",
    "Time between checks in the start period (default: 0.5s to 5s)",
  ),
};

/** Merges the --health-* options into `previous`, or returns it unchanged if none were given. */
export function healthFields(
  previous: HealthCheck | undefined,
  given: FieldsOf<typeof healthOptions>,
): HealthCheck | undefined {
  const fields = withoutPrefix("Health", givenFields(healthOptions, given));
  return Object.keys(fields).length === 0 ? previous : { ...previous, ...fields };
}
