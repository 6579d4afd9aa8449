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
    "do so on one of these nodes; weft network inspect NETWORK there lists the containers with their addresses",
  unready: "remove the cause on that node; it then takes tasks again by itself",
  away: "start weft there before the cluster's restart grace ends, or its tasks move",
  disconnected:
    "see whether the node reaches the managers' port, by default 2377/tcp, and run weft doctor there",
  down: "start the node, or remove it with weft node rm",
};

/** Builds a doctor finding for a node that is not ready, or is ready but reports a problem. */
export function nodeFinding(hostname: string, state: NodeState, reason: string): Finding {
  return {
    ...checkOf(state === "ready" ? "cluster-node-warning" : "cluster-node-state", hostname),
    Level: state === "away" ? "warning" : "problem",
    Found: state === "ready" ? reason : `it is ${state} and gets no tasks: ${reason}`,
    Advice: nodeAdvice[state],
  };
}

/** Hint for a server that isn't listening on the target of its published port. */
export const listenAdvice =
  "let the server listen on 0.0.0.0 and on that port, or publish the port on which it listens";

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
    Found: `all replicas run on node ${CrowdedNode}, although other nodes could run some`,
    Advice: `spread them with weft service update --force ${Name}`,
  };
  return [
    ...problem(
      UpdateStatus?.State === "paused" ? [`its update is paused: ${UpdateStatus.Message}`] : [],
      `mend the cause and update it again, or run weft service rollback ${Name}`,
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
  "no-matching-address": "give a node such an address, or publish the port at another one",
  "no-tcp-listener": listenAdvice,
  "no-udp-listener": listenAdvice,
};
