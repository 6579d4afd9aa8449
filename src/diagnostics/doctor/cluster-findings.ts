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
        Found: `it is not on this node: ${reason}`,
        Advice: "if this node should stay without it, keep the network's services away by a constraint",
      }),
    ),
    ...caFindings(awaitedByCa),
    ...(droppedEntries === 0 ? [] : [droppedFinding(droppedEntries)]),
    ...wireguardFindings(wireguard, isManager),
    ...hiddenSubnets.map(hiddenSubnetFinding),
    ...pathFindings(paths),
  ];
  if (silent.length === 0)
    return [{ ...check, Level: "ok", Found: `all ${nodes} nodes answer`, Advice: "" }, ...others];
  return [
    {
      ...check,
      Level: "warning",
      Found: `${silent.join(", ")} ${silent.length === 1 ? "does" : "do"} not answer`,
      Advice:
        "see whether weft runs there, and whether firewalls between the hosts let the cluster's ports through",
    },
    ...others,
  ];
}

function droppedFinding(count: number): Finding {
  return {
    ...checkOf("cluster-gossip"),
    Level: "note",
    Found: `${count} entries of other nodes did not count since the daemon's start`,
    Advice:
      "a few are normal after a failure; if the number grows, the daemon's log names the node and the reason",
  };
}
