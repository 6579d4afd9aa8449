import type { WeftClient } from "../../api/client/index.ts";
import type { Info, Network, Node, PolicyInfo, Service, Task } from "../../api/index.ts";
import { isWeftError } from "../../core/index.ts";

/** What a daemon tells from its own memory. So it answers at once, also while another node is silent. */
export interface Records {
  readonly info: Pick<Info, "Name" | "StartedAt">;
  /** Whether the daemon sees a whole cluster, only its own node of one, or a host without a cluster. */
  readonly scope: "cluster" | "node" | "host";
  readonly networks: readonly Network[];
  readonly policies: readonly PolicyInfo[];
  /** These three are empty unless the scope is `cluster`. */
  readonly nodes: readonly Node[];
  readonly services: readonly Service[];
  readonly tasks: readonly Task[];
}

/** Throws as the client does. */
export async function readRecords(client: WeftClient): Promise<Records> {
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
): Promise<Pick<Records, "scope" | "nodes" | "services" | "tasks">> {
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
    if (isWeftError(error) && ["NOT_A_MANAGER", "NO_QUORUM", "NODE_CLONED"].includes(error.code))
      return { scope: "node", ...none };
    throw error;
  }
}
