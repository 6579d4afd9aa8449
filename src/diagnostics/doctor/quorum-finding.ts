import { checkOf, type Finding } from "../../api/index.ts";
import type { Quorum } from "../../cluster/index.ts";

/** Reports how many manager failures the cluster can tolerate, with advice if quorum is at risk. */
export function quorumFinding({ voters, needed, silent, joining, leadership }: Quorum): Finding {
  const reachable = voters - silent.length;
  const count = `${reachable} of ${voters} managers ${reachable === 1 ? "answers" : "answer"}`;
  const finding = (
    Level: Finding["Level"],
    Advice: string,
    state = `${reachable - needed} may be lost`,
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
      `run weft doctor on a manager; if all is well there, see whether this node reaches ${names} at the managers' port, by default 2377/tcp; if a manager has a new address, run weft cluster join ADDRESS here`,
      "this node reaches too few, so it may get no changes",
    );
  if (reachable < needed)
    return finding(
      "problem",
      `start or reconnect ${names}; if most managers are lost for good, use weft cluster restore (docs/guides/managers.md)`,
      "the quorum is lost, and the cluster takes no changes",
    );
  if (leadership === "no quorum")
    return finding(
      "problem",
      "see whether the managers reach each other at etcd's port, by default 2378/tcp",
      "this manager's etcd has no quorum",
    );
  if (silent.length > 0)
    return finding(
      "warning",
      `start or reconnect ${names}; for a lost manager, use weft node demote, then promote another node`,
    );
  if (joining.length > 0)
    return finding(
      "warning",
      `${joining.join(", ")} does not vote yet: if this lasts, run weft doctor there, or demote the node`,
    );
  if (voters === 2)
    return finding(
      "warning",
      "two managers are worse than one, because the cluster needs both: promote a third node",
    );
  return finding("ok", "");
}
