// What the status of a node, a service, a task or a flow means. The daemon and its clients say the same about it.
// Clients import this file directly, because src/api/index.ts would load the schemas.

import type { Finding, NodeState, PortProblem, Service, Task } from "../schema/index.ts";
import { checkOf } from "./checks.ts";

export { checkOf, isClusterCheck } from "./checks.ts";

/** Whether nothing of a task runs any more. */
export function hasEnded({ State }: Task): boolean {
  return ["complete", "failed", "rejected", "shutdown", "orphaned"].includes(State);
}

/** Returns a task's name without its id, which says nothing to people. */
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

/** Reports a node that is not ready, or that is ready and has a complaint. */
export function nodeFinding(hostname: string, state: NodeState, reason: string): Finding {
  return {
    ...checkOf(state === "ready" ? "cluster-node-warning" : "cluster-node-state", hostname),
    Level: state === "away" ? "warning" : "problem",
    Found: state === "ready" ? reason : `it is ${state} and gets no tasks: ${reason}`,
    Advice: nodeAdvice[state],
  };
}

/** What to do about a server that does not listen where its published port leads. */
export const listenAdvice =
  "let the server listen on 0.0.0.0 and on that port, or publish the port on which it listens";

/** Reports a service that lacks tasks, whose update has paused, or whose published ports do not work. */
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
