import { isWeftError } from "../../core/index.ts";
import type { HostDrivers } from "../../network/cnm/index.ts";
import type { ManagerDeps } from "../feature.ts";
import type { NodeLog } from "../node-log.ts";

export interface PluginDeps {
  readonly manager: ManagerDeps;
  readonly drivers: Pick<HostDrivers, "network" | "ipam">;
  readonly log: NodeLog;
}

/** Whether a call failed without a response, so the plugin may still have carried it out. */
export function isUnreachable(error: unknown): boolean {
  return isWeftError(error, "PLUGIN_UNREACHABLE") || isWeftError(error, "DRIVER_NOT_FOUND");
}

/**
 * Ignores a plugin's error response, which is expected when a call is repeated. Rethrows the error if the
 * plugin is unreachable.
 */
export function ignoreRejection(error: unknown): undefined {
  if (isUnreachable(error)) throw error;
  return undefined;
}
