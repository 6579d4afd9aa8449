import type { WeftClient } from "../../../api/client/index.ts";
import type { Info, Network, Node, PolicyInfo, Service, Task } from "../../../api/index.ts";
import { isWeftError } from "../../../core/index.ts";

/** State that the daemon serves from memory, so reading it never blocks on an unresponsive node. */
export interface DaemonRecords {
  readonly info: Pick<Info, "Name" | "StartedAt">;
  /** What the daemon can see: the whole cluster, only its own node, or a standalone host. */
  readonly scope: "cluster" | "node" | "host";
  readonly networks: readonly Network[];
  readonly policies: readonly PolicyInfo[];
  /** `nodes`, `services` and `tasks` are empty unless the scope is `cluster`. */
  readonly nodes: readonly Node[];
  readonly services: readonly Service[];
  readonly tasks: readonly Task[];
}

/** Fetches all records concurrently. Propagates API client errors. */
export async function readRecords(client: WeftClient): Promise<DaemonRecords> {
  const [info, networks, policies, cluster] = await Promise.all([
    client.info(),
    client.networks(),
    client.policies(),
    readCluster(client),
  ]);
  return { info, networks, policies, ...cluster };
}

async function readCluster(
  client: WeftClient,
): Promise<Pick<DaemonRecords, "scope" | "nodes" | "services" | "tasks">> {
  try {
    const [nodes, services, tasks] = await Promise.all([
      client.nodes(),
      client.services(),
      client.clusterTasks(),
    ]);
    return { scope: "cluster", nodes, services, tasks };
  } catch (error) {
    const none = { nodes: [], services: [], tasks: [] };
    if (isWeftError(error, "NOT_IN_CLUSTER")) return { scope: "host", ...none };
    if (
      isWeftError(error) &&
      ["NOT_A_MANAGER", "NO_QUORUM", "NODE_CLONED", "UPGRADE_PENDING"].includes(error.code)
    )
      return { scope: "node", ...none };
    throw error;
  }
}
