import type { IpAddress } from "../../../core/index.ts";
import type { SandboxRecord } from "./records.ts";

/** Returns a sandbox's `--dns` and `--add-host` IPs, which a new subnet must not shadow. */
export function configuredHosts({
  dns,
  extraHosts,
  configuredHosts: fromEngine = [],
}: SandboxRecord): readonly IpAddress[] {
  return [...dns, ...extraHosts.map(({ address }) => address), ...fromEngine];
}
