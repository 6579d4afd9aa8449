import { composeProjectLabel } from "../../../../core/index.ts";
import type { SandboxRecord } from "../../records/records.ts";

/** Whether a container is in a Compose project or on an engine's network, and so has names to preserve. */
export function needsEngineNames({ labels, engineNetworks = [] }: SandboxRecord): boolean {
  return labels?.given[composeProjectLabel] !== undefined || engineNetworks.length > 0;
}

/** Whether a container's engine may still report names that take precedence over weft's. */
export function awaitsEngineNames(sandbox: SandboxRecord): boolean {
  if (sandbox.externalNetns === undefined || sandbox.engineNames !== undefined) return false;
  return sandbox.labels === undefined || needsEngineNames(sandbox);
}
