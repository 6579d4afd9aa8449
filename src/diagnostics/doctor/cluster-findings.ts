import { defineFindings, type Finding, type NodeState } from "../../api/index.ts";
import type { NodeHealth } from "../../cluster/index.ts";
import { caFindings } from "./ca-findings.ts";
import { encryptionFindings } from "./encryption-findings.ts";
import { etcdFindings } from "./etcd-findings.ts";
import { pathFindings } from "./path-findings.ts";
import { quorumFinding } from "./quorum-finding.ts";
import { hiddenSubnetFinding, wireguardFindings } from "./wireguard-findings.ts";

const nodeAdvice: Readonly<Record<NodeState, string>> = {
  ready:
    "fix this on one of the affected nodes. Run `weft network inspect NETWORK` there to list containers and their addresses",
  unready: "fix the problem on that node. It will resume accepting tasks automatically",
  away: "start weft on that node before the restart grace period ends, or its tasks will be rescheduled",
  disconnected:
    "check that the node can reach the managers (port 2377/tcp by default), and run `weft doctor` on it",
  down: "start the node, or remove it with `weft node rm`",
};

const finding = defineFindings({
  "cluster-node-warning/reported": (a: { message: string }) => ["problem", a.message, nodeAdvice.ready],
  "cluster-node-state/not-ready": (a: {
    state: NodeState;
    code: string;
    message: string;
    isPlanned: boolean;
  }) => [
    a.isPlanned ? "warning" : "problem",
    `node is ${a.state} and not accepting tasks: ${a.message}`,
    nodeAdvice[a.state],
  ],
  "cluster-network/unavailable": (a: { message: string }) => [
    "warning",
    `network is unavailable on this node: ${a.message}`,
    "if this is intended, add a placement constraint to keep the network's services off this node",
  ],
  "cluster-reachability/ok": (a: { count: number }) => [
    "ok",
    a.count === 1 ? "this is the only node" : `all ${a.count} nodes are reachable`,
  ],
  "cluster-reachability/unreachable": (a: { nodes: readonly string[] }) => [
    "warning",
    `${a.nodes.join(", ")} ${a.nodes.length === 1 ? "is" : "are"} unreachable`,
    "check that weft is running on each node and that firewalls between the hosts allow the cluster ports",
  ],
  "cluster-upgrade/pending": (a: { nodes: readonly string[] }) => [
    "problem",
    `deploys are paused until weft is upgraded on ${a.nodes.join(", ") || "the other managers"}. Tasks keep running, but one that fails may stay down until then`,
    "run `weft node upgrade --all`, or upgrade those nodes by hand, managers first",
  ],
  "cluster-gossip/entries-rejected": (a: { count: number }) => [
    "note",
    `${a.count} gossip entries from other nodes were rejected since the daemon started`,
    "a few are normal after a failure. If the count keeps growing, check the daemon log for the node and the reason",
  ],
});

/** Checks cluster health from this host: nodes, quorum, the CA, and paths between hosts. */
export function clusterFindings({
  nodes,
  silent,
  paths,
  quorum,
  toUpgrade,
  isAwaitingUpgrade,
  etcd,
  unready,
  needingSetup,
  awaitedByCa,
  droppedEntries,
  isExposed,
  conversion,
  wireguard,
  blockedTunnels,
  hiddenSubnets,
  isManager,
}: NodeHealth): readonly Finding[] {
  const readiness = [quorumFinding(quorum), ...unready.map(nodeFinding)];
  const others = [
    ...(isAwaitingUpgrade || toUpgrade.length > 0
      ? [finding("cluster-upgrade/pending", "", { nodes: toUpgrade })]
      : []),
    ...etcdFindings(etcd),
    ...(isAwaitingUpgrade ? [] : readiness),
    ...needingSetup.map(({ network, reason }) =>
      finding("cluster-network/unavailable", network.name, { message: reason }),
    ),
    ...caFindings(awaitedByCa),
    ...(droppedEntries === 0
      ? []
      : [finding("cluster-gossip/entries-rejected", "", { count: droppedEntries })]),
    ...encryptionFindings(isExposed, conversion),
    ...wireguardFindings(wireguard, isManager, blockedTunnels),
    ...hiddenSubnets.map(hiddenSubnetFinding),
    ...pathFindings(paths),
  ];
  if (silent.length === 0) return [finding("cluster-reachability/ok", "", { count: nodes }), ...others];
  return [finding("cluster-reachability/unreachable", "", { nodes: silent }), ...others];
}

/** Reports a node that is not ready, or is ready but has a warning. */
function nodeFinding({
  hostname,
  state,
  code,
  isDrained,
  reason: message,
}: NodeHealth["unready"][number]): Finding {
  if (state === "ready") return finding("cluster-node-warning/reported", hostname, { message });
  const isPlanned = state === "away" || (code === "shutdown" && isDrained === true);
  return finding("cluster-node-state/not-ready", hostname, { state, code, message, isPlanned });
}
