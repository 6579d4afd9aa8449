import { checkOf, type Finding } from "../../api/index.ts";
import type { Quorum } from "../../cluster/index.ts";

/** Reports how many manager failures the cluster can tolerate, with advice if quorum is at risk. */
export function quorumFinding({ voters, needed, silent, joining, leadership }: Quorum): Finding {
  const reachable = voters - silent.length;
  const count = `${reachable} of ${voters} managers ${reachable === 1 ? "is" : "are"} reachable`;
  const finding = (
    Level: Finding["Level"],
    Advice: string,
    state = `fault tolerance is ${reachable - needed}`,
  ): Finding => ({
    ...checkOf("cluster-quorum"),
    Level,
    Found: `${count}: ${state}`,
    Advice,
  });
  const names = silent.join(", ");
  // A worker can't distinguish lost quorum from a partition, and restoring while managers are up causes split
  // brain.
  if (reachable < needed && leadership === undefined)
    return finding(
      "problem",
      `run weft doctor on a manager. If it is healthy, check that this node can reach ${names} on the manager port (default 2377/tcp). If a manager's address changed, run weft cluster join ADDRESS on this node`,
      "this node cannot reach a majority and may not receive updates",
    );
  if (reachable < needed)
    return finding(
      "problem",
      `start or reconnect ${names}. If a majority of managers are permanently lost, use weft cluster restore (docs/guides/managers.md)`,
      "the cluster has lost quorum and cannot accept changes",
    );
  if (leadership === "no quorum")
    return finding(
      "problem",
      "check that the managers can reach each other on the etcd port (default 2378/tcp)",
      "this manager's etcd has no quorum",
    );
  if (silent.length > 0)
    return finding(
      "warning",
      `start or reconnect ${names}. If a manager is permanently lost, use weft node demote, then promote another node`,
    );
  if (joining.length > 0)
    return finding(
      "warning",
      `${joining.join(", ")} is not a voting member yet. If this persists, run weft doctor on that node or demote it`,
    );
  if (voters === 2)
    return finding(
      "warning",
      "two managers are less reliable than one because quorum requires both. Promote a third node",
    );
  return finding("ok", "");
}
