import { checkOf, type Finding, nodeFinding } from "../../api/index.ts";
import type { NodeHealth } from "../../cluster/index.ts";
import { caFindings } from "./ca-findings.ts";
import { pathFindings } from "./path-findings.ts";
import { quorumFinding } from "./quorum-finding.ts";
import { hiddenSubnetFinding, wireguardFindings } from "./wireguard-findings.ts";

/** Checks cluster health from this host: nodes, quorum, the CA, and paths between hosts. */
export function clusterFindings({
  nodes,
  silent,
  paths,
  quorum,
  unready,
  needingSetup,
  awaitedByCa,
  droppedEntries,
  wireguard,
  hiddenSubnets,
  isManager,
}: NodeHealth): readonly Finding[] {
  const check = checkOf("cluster-reachability");
  const others = [
    quorumFinding(quorum),
    ...unready.map(({ hostname, state, reason }) => nodeFinding(hostname, state, reason)),
    ...needingSetup.map(
      ({ network, reason }): Finding => ({
        ...checkOf("cluster-network", network.name),
        Level: "warning",
        Found: `network is unavailable on this node: ${reason}`,
        Advice:
          "if this is intended, add a placement constraint to keep the network's services off this node",
      }),
    ),
    ...caFindings(awaitedByCa),
    ...(droppedEntries === 0 ? [] : [droppedFinding(droppedEntries)]),
    ...wireguardFindings(wireguard, isManager),
    ...hiddenSubnets.map(hiddenSubnetFinding),
    ...pathFindings(paths),
  ];
  if (silent.length === 0)
    return [{ ...check, Level: "ok", Found: `all ${nodes} nodes are reachable`, Advice: "" }, ...others];
  return [
    {
      ...check,
      Level: "warning",
      Found: `${silent.join(", ")} ${silent.length === 1 ? "is" : "are"} unreachable`,
      Advice:
        "check that weft is running on each node and that firewalls between the hosts allow the cluster ports",
    },
    ...others,
  ];
}

function droppedFinding(count: number): Finding {
  return {
    ...checkOf("cluster-gossip"),
    Level: "note",
    Found: `${count} gossip entries from other nodes were rejected since the daemon started`,
    Advice:
      "a few are normal after a failure. If the count keeps growing, check the daemon log for the node and the reason",
  };
}
