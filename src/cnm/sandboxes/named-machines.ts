import type { IpAddress } from "../../core/index.ts";
import type { SandboxRecord } from "../records/records.ts";

/** Returns the addresses that `--dns` and `--add-host` gave a sandbox. It would lose these machines if a new network had their addresses. */
export function namedMachines({ dns, extraHosts, machines = [] }: SandboxRecord): readonly IpAddress[] {
  return [...dns, ...extraHosts.map(({ address }) => address), ...machines];
}
