// Status helpers shared by the daemon and its clients, so both describe nodes, services, tasks and flows the
// same way. Clients import this file directly, because src/api/index.ts would load the schemas.

import type { Finding, NodeState, PortProblem, Service, Task } from "../schema/index.ts";
import { checkOf } from "./checks.ts";

export { checkOf, isClusterCheck } from "./checks.ts";

/** Whether the task is in a terminal state. */
export function hasEnded({ State }: Task): boolean {
  return ["complete", "failed", "rejected", "shutdown", "orphaned"].includes(State);
}

/** Strips the ID suffix from a task name, for display. */
export function shortTaskName(name: string): string {
  const parts = name.split(".");
  return parts.length > 2 && /^\w{12,}$/.test(parts.at(-1) ?? "") ? parts.slice(0, -1).join(".") : name;
}

const nodeAdvice: Readonly<Record<NodeState, string>> = {
  ready:
    "fix this on one of the affected nodes. Run weft network inspect NETWORK there to list containers and their addresses",
  unready: "fix the problem on that node. It will resume accepting tasks automatically",
  away: "start weft on that node before the restart grace period ends, or its tasks will be rescheduled",
  disconnected:
    "check that the node can reach the managers (port 2377/tcp by default), and run weft doctor on it",
  down: "start the node, or remove it with weft node rm",
};

/** Builds a doctor finding for a node that is not ready, or is ready but reports a problem. */
export function nodeFinding(hostname: string, state: NodeState, reason: string): Finding {
  return {
    ...checkOf(state === "ready" ? "cluster-node-warning" : "cluster-node-state", hostname),
    Level: state === "away" ? "warning" : "problem",
    Found: state === "ready" ? reason : `node is ${state} and not accepting tasks: ${reason}`,
    Advice: nodeAdvice[state],
  };
}

/** Hint for a server that isn't listening on the target of its published port. */
export const listenAdvice =
  "configure the server to listen on that port on 0.0.0.0, or publish the port it actually uses";

/** Builds doctor findings for missing tasks, paused updates, broken ports and unspread replicas. */
export function serviceFindings({
  Spec: { Name },
  Problems,
  ClosedPorts,
  UpdateStatus,
  CrowdedNode,
}: {
  readonly CrowdedNode?: string | undefined;
  readonly Spec: Pick<Service["Spec"], "Name">;
  readonly Problems: readonly string[];
  readonly ClosedPorts: readonly PortProblem[];
  readonly UpdateStatus?: Pick<NonNullable<Service["UpdateStatus"]>, "State" | "Message"> | undefined;
}): readonly Finding[] {
  const problem = (all: readonly string[], Advice: string, Level: Finding["Level"] = "problem"): Finding[] =>
    all.slice(0, 1).map((first) => ({
      ...checkOf("service", Name),
      Level,
      Found: all.length > 1 ? `${first} (and ${all.length - 1} more)` : first,
      Advice,
    }));
  const crowding: Finding = {
    ...checkOf("service", Name),
    Level: "warning",
    Found: `all replicas are on node ${CrowdedNode} even though other nodes are eligible`,
    Advice: `rebalance the replicas with weft service update --force ${Name}`,
  };
  return [
    ...problem(
      UpdateStatus?.State === "paused" ? [`update paused: ${UpdateStatus.Message}`] : [],
      `fix the problem and retry the update, or run weft service rollback ${Name}`,
    ),
    ...problem(Problems, `see weft service ps ${Name} and weft service logs ${Name}`),
    ...ClosedPorts.slice(0, 1).flatMap(({ Code }) =>
      problem(
        ClosedPorts.map(({ Message }) => Message),
        portAdvice[Code],
        Code === "no-udp-listener" ? "warning" : "problem", // many servers leave a UDP port closed
      ),
    ),
    ...(CrowdedNode === undefined ? [] : [crowding]),
  ];
}

const portAdvice: Readonly<Record<PortProblem["Code"], string>> = {
  "port-unavailable": "free the port on that node",
  "no-matching-address": "assign a matching address to a node, or publish the port on a different address",
  "no-tcp-listener": listenAdvice,
  "no-udp-listener": listenAdvice,
};
