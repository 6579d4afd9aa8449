import type { HostDrivers } from "../../cnm/index.ts";
import { isWeftError } from "../../core/index.ts";
import type { ManagerParts } from "../feature.ts";
import type { NodeLog } from "../node/node-log.ts";

/** What the leader needs to call plugins. */
export interface PluginParts {
  readonly manager: ManagerParts;
  readonly drivers: Pick<HostDrivers, "network" | "ipam">;
  readonly log: NodeLog;
}

/** Whether a plugin may have done what it was asked, although the call has failed. */
export function isUnanswered(error: unknown): boolean {
  return isWeftError(error, "PLUGIN_UNREACHABLE") || isWeftError(error, "DRIVER_NOT_FOUND");
}

/** Throws the error of a call, unless the plugin has refused the call. A plugin may refuse what it has done before. */
export function unlessRefused(error: unknown): undefined {
  if (isUnanswered(error)) throw error;
  return undefined;
}
