import {
  type Filters,
  filterBy,
  hasLabel,
  identityKeys,
  type Task,
  TaskState,
  wordKey,
} from "../api/index.ts";
import { type ClusterNode, findNode } from "../cluster/index.ts";
import { compact, shortId, timeText } from "../core/index.ts";
import { Services } from "./manager/services.ts";
import { hasEnded, serviceNameOf, type TaskRecord } from "./records.ts";

/** Returns the cluster's tasks that pass the filters. Throws INVALID_OPTION, SERVICE_NOT_FOUND, NODE_NOT_FOUND and NOT_A_MANAGER. */
export function findTasks({ manager, records }: ClusterNode, filters: Filters): readonly TaskRecord[] {
  const services = Services.of(manager);
  const passes = filterBy<TaskRecord>(filters, {
    ...identityKeys,
    service: {
      read: (value) => {
        const { id } = services.find(value);
        return ({ service }) => service === id;
      },
    },
    node: {
      read: (value) => {
        const { id } = findNode(manager.nodes(), value === "self" ? records.joined.node : value);
        return ({ node }) => node === id;
      },
    },
    label: {
      read: (value) => {
        const labelled = services.all().filter(({ spec }) => hasLabel(spec.Labels, value));
        return ({ service }) => labelled.some(({ id }) => id === service);
      },
    },
    "desired-state": wordKey("desired-state", ["running", "shutdown"], ({ desiredState }) => desiredState),
    state: wordKey("state", TaskState.options, ({ state }) => state),
  });
  return services.tasks().filter(passes);
}

/** Describes tasks by service and slot, and in each slot the newest first. Throws NOT_A_MANAGER. */
export function taskViews({ manager }: ClusterNode, tasks: readonly TaskRecord[]): readonly Task[] {
  const nodes = new Map(manager.nodes().map(({ id, hostname }) => [id, hostname]));
  const hostname = ({ node }: TaskRecord) => (node === undefined ? "" : (nodes.get(node) ?? shortId(node)));
  const hindrance = (task: TaskRecord) => {
    if (hasEnded(task)) return "";
    if (task.node === undefined) {
      if (task.notBefore > manager.clock.now()) return "it waits for the restart delay";
      return task.after === undefined ? "" : "it waits until the task before it has ended";
    }
    const status = manager.statusOf(task.node);
    return status.state === "ready" ? "" : `node ${hostname(task)} is ${status.state}: ${status.reason}`;
  };
  return tasks.toSorted(inListOrder).map((task) => ({
    Id: task.id,
    Name: task.name,
    Service: serviceNameOf(task),
    Slot: task.slot,
    Node: hostname(task),
    Networks:
      task.sandbox.NetworkMode === ""
        ? task.sandbox.Networks.map(({ Network }) => Network)
        : [task.sandbox.NetworkMode],
    ...compact({ Image: task.sandbox.Command.Image }),
    ...(task.ports.length > 0 && { Ports: [...task.ports] }),
    DesiredState: task.desiredState,
    State: task.state,
    Message: task.message || hindrance(task),
    Created: timeText(task.created),
    Changed: timeText(task.changed),
    ...(task.notBefore > 0 && { NotBefore: timeText(task.notBefore) }),
  }));
}

function inListOrder(a: TaskRecord, b: TaskRecord): number {
  return (
    serviceNameOf(a).localeCompare(serviceNameOf(b)) ||
    a.slot - b.slot ||
    (a.onlyNode ?? "").localeCompare(b.onlyNode ?? "") ||
    b.created - a.created
  );
}
