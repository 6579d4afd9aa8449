import { type Id, WeftError } from "../../core/index.ts";
import { protocolVersion } from "../protocol.ts";
import { pausesDeploys, reportedBy } from "../records/node-status.ts";
import { type NodeRecord, uniqueNameOf } from "../records/records.ts";
import type { ManagerRole } from "./manager-role.ts";
import type { Session } from "./session.ts";

/**
 * Returns the names of the nodes that must be upgraded before deploys can resume, managers first. A worker
 * doesn't know them. A manager that is waiting for the older managers knows only those.
 */
export async function nodesToUpgrade({ role, records, managers }: Session): Promise<readonly string[]> {
  if (!role.isAwaitingUpgrade) return outdatedNodes(role, records.joined.node).map(uniqueNameOf);
  const serving = await managers.reachable(); // upgraded managers wait as this one does
  return records.nodes.filter(({ id }) => serving.includes(id)).map(uniqueNameOf);
}

function outdatedNodes({ manager }: ManagerRole, own: Id): readonly NodeRecord[] {
  if (manager === undefined) return [];
  const { store } = manager;
  // This node's last heartbeat may predate its upgrade.
  const protocolOf = ({ id }: NodeRecord) => (id === own ? protocolVersion : reportedBy(store, id).Protocol);
  const live = manager
    .nodes()
    .filter((node) => protocolOf(node) === protocolVersion || pausesDeploys(store, node.id));
  const newest = Math.max(protocolVersion, ...live.map(protocolOf));
  return live
    .filter((node) => protocolOf(node) < newest)
    .sort((a, b) => Number(b.role === "manager") - Number(a.role === "manager"));
}

/** Builds the error for a request that has to wait until the `nodes` are upgraded. */
export function upgradePending(nodes: readonly string[]): WeftError {
  const which = nodes.length === 0 ? "the other managers" : nodes.join(", ");
  return new WeftError(
    "UPGRADE_PENDING",
    `the cluster is partly upgraded, so changes are paused until weft is upgraded on ${which}. Run weft node upgrade --all`,
  );
}
