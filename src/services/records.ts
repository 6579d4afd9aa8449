import { createHash } from "node:crypto";
import { z } from "zod";
import { HealthCheck, Reservations, ServicePort, ServiceSpec, TaskSandbox, TaskState } from "../api/index.ts";
import { meshPortsOf, VirtualService } from "../balancer/index.ts";
import { ClusterTable, type NodeRecords } from "../cluster/index.ts";
import { deepEqual, type Id, shortId } from "../core/index.ts";
import { SecretFile } from "../secrets/index.ts";
import { arrayOf, IdText, mapOf, recordOf } from "../store/index.ts";
import { ClosedPort, type TaskReport } from "./protocol.ts";

/** How far the replacement of a service's tasks is. */
const UpdateProgress = recordOf({
  state: z.enum(["updating", "paused", "completed", "rolling-back", "rolled-back"]),
  message: z.string(),
  /** The service's version with which the update began. Times could not tell the update's tasks, because managers have different clocks. */
  since: z.number(),
  /** Time at which this state began, in ms since 1970. */
  changed: z.number(),
});
export type UpdateProgress = z.infer<typeof UpdateProgress>;

/** A service of the cluster. */
const ServiceRecord = recordOf({
  id: IdText,
  /** Times of the creation and of the last change, in ms since 1970. */
  created: z.number(),
  updated: z.number(),
  /** Counts the changes. */
  version: z.number(),
  /** The version with which the last change of the tasks came. Tasks of another version are replaced. */
  taskVersion: z.number(),
  spec: ServiceSpec,
  /** The configuration before the last change, for a rollback. */
  previous: recordOf({ spec: ServiceSpec, taskVersion: z.number() }).optional(),
  /** Absent until the first change of the tasks. */
  update: UpdateProgress.optional(),
});
export type ServiceRecord = z.infer<typeof ServiceRecord>;

/** The services by their ids. DNS does not tell capitals from small letters, so the index has the names in small letters. */
export const serviceTable = new ClusterTable({
  name: "services",
  schema: ServiceRecord,
  audience: "managers",
  indexes: { name: ({ spec }) => spec.Name.toLowerCase() },
});

/**
 * The part of a service's configuration that a running task cannot follow. It has kilobytes, so all tasks with the same configuration
 * share one record.
 */
const TaskTemplate = recordOf({
  /** Begins with {@link shortServiceId}. The rest is a digest of the other fields, so a template never changes. */
  id: IdText,
  service: IdText,
  /** It still has its placeholders. Aliases belong to the service, not to its tasks. */
  sandbox: TaskSandbox,
  /** The ids of the sandbox's networks. */
  networks: arrayOf(IdText),
  /** The labels of the service that placeholders name. */
  labels: mapOf(z.string()),
  /** The ports of mode `host` that are open at all addresses. {@link hostPortsOf} returns all ports of this mode. */
  ports: arrayOf(ServicePort),
  /** Those with a `HostAddress`. An older node ignores that field, so it must not find them in `ports`. */
  boundPorts: arrayOf(ServicePort).optional(),
  /** Its secrets and configs. The node asks a manager for their data. */
  secrets: arrayOf(SecretFile).optional(),
  reserved: Reservations.optional(),
  health: HealthCheck.optional(),
  constraints: arrayOf(z.string()),
});
export type TaskTemplate = z.infer<typeof TaskTemplate>;

/** Returns the ports of mode `host` of a template. */
export function hostPortsOf({
  ports,
  boundPorts,
}: Pick<TaskTemplate, "ports" | "boundPorts">): readonly ServicePort[] {
  return boundPorts === undefined ? ports : [...ports, ...boundPorts];
}

/** The templates by their ids. Only nodes with such a task get one, because its command and its variables may be secret. */
export const templateTable = new ClusterTable({
  name: "task-templates",
  schema: TaskTemplate,
  audience: "subscribers",
});

/** Returns the half of a service's id with which the ids of its templates and of its virtual services begin. */
export function shortServiceId(service: Id): string {
  return service.slice(0, 32);
}

/** One container of a service. The records of ended tasks stay for a while, so that people see why they ended. */
const TaskRecord = recordOf({
  id: IdText,
  /** Also the name of the container on the node. */
  name: z.string(),
  service: IdText,
  /** Counts the replicas from 1. A task and its successors have the same slot. 0 for services of mode `global`. */
  slot: z.number(),
  /** The only node that may run the task. Set for services of mode `global`. */
  onlyNode: IdText.optional(),
  /** The node that runs the task. */
  node: IdText.optional(),
  /** The id of its {@link TaskTemplate}. */
  template: IdText,
  /** Set if the managers have a login for its image. */
  hasLogin: z.literal(true).optional(),
  /** The service's `taskVersion` with which the task was created. */
  version: z.number(),
  /** The service's `version` at the creation of the task. */
  serviceVersion: z.number(),
  desiredState: z.enum(["running", "shutdown"]),
  state: TaskState,
  message: z.string(),
  /** The service's `version` when no node could take the task. A later change may be the remedy, so the message counts only until then. */
  refusedVersion: z.number().optional(),
  /** Times of the creation and of the last change of the state, in ms since 1970. */
  created: z.number(),
  changed: z.number(),
  /** No node gets the task before this time, in ms since 1970. */
  notBefore: z.number(),
  /** The task that has to end before a node gets this one. */
  after: IdText.optional(),
  /** How many tasks of the slot have failed one after the other before this one. */
  failures: z.number(),
  /** Since when a ready node should have started the task, in ms since 1970. */
  startAsked: z.number().optional(),
  /** Since when a ready node should have stopped the task, in ms since 1970. */
  stopAsked: z.number().optional(),
  /** As in its last report. */
  listeners: recordOf({ checked: z.string(), closed: arrayOf(z.string()) }).optional(),
  /** Set on a task of an update. It takes connections only when it listens on its published ports, except those that were closed before. */
  mustListen: recordOf({ except: arrayOf(z.string()) }).optional(),
  /** Set while such a task is late with that. */
  isUnreachable: z.literal(true).optional(),
  /** How many messages its node has reported without a change of the state. */
  remarks: z.number().optional(),
  /** Set on an orphaned task whose node has said since then that it still runs. */
  stillRuns: z.literal(true).optional(),
  /** Set on a task that was orphaned by a manager that heard nobody. If the task still runs, it wins over its successor. */
  isDoubtful: z.literal(true).optional(),
});
export type TaskRecord = z.infer<typeof TaskRecord>;

/** The tasks by {@link taskKey}. */
export const taskTable = new ClusterTable({
  name: "tasks",
  schema: TaskRecord,
  audience: "one node",
  topicOf: ({ template }) => template,
});

/** Returns the name of a task of a service, such as web.1.0123456789ab. */
export function taskName(service: string, slot: number, id: Id): string {
  return `${service}.${slot === 0 ? "" : `${slot}.`}${shortId(id)}`;
}

/** Returns the name of a task's service, which may have been removed. A service's name has no dot. */
export function serviceNameOf({ name }: Pick<TaskRecord, "name">): string {
  return name.slice(0, name.indexOf("."));
}

/** What a task has in common with its successors, besides the service: its slot, or its node in a service of mode `global`. */
export type SlotKey = number | Id;

/** Returns the {@link SlotKey} of a task. */
export function slotKey({ slot, onlyNode }: Pick<TaskRecord, "slot" | "onlyNode">): SlotKey {
  return onlyNode ?? slot;
}

/** Returns the key of a task's record. */
export function taskKey({ id, node }: { readonly id: string; readonly node?: Id | undefined }): string {
  return `${node ?? "waiting"}/${id}`;
}

/** What all nodes need to know of each service on each of its networks, by `SERVICE/NETWORK`. */
export const virtualTable = new ClusterTable({
  name: "virtual-services",
  schema: VirtualService,
  audience: "all nodes",
});

/** The ports of the routing mesh that each node could not open, by the nodes' ids. */
export const closedPortTable = new ClusterTable({
  name: "closed-ports",
  schema: arrayOf(ClosedPort),
  audience: "managers",
  endsWithNode: true,
});

/** How many tasks of a service a node has that should run, and that it is stopping. */
const TaskCounts = recordOf({ serving: z.number(), stopping: z.number() });
export type TaskCounts = z.infer<typeof TaskCounts>;

/** The counts by {@link backendKey}. The nodes on a network get its counts. A node's gossip cannot announce more backends. */
export const backendTable = new ClusterTable({
  name: "backends",
  schema: TaskCounts,
  audience: "subscribers",
});

/** Returns the key of the {@link TaskCounts} of a service on a network and a node. `service` may be the id of a {@link VirtualService}. */
export function backendKey(network: Id, service: Id, node: Id): string {
  return `${network}/${shortServiceId(service)}/${node}`;
}

/** Returns how many tasks of a service each node has that should run. */
export function nodesWithTasks(
  records: Pick<NodeRecords, "get" | "nodes">,
  { id: service, network }: Pick<VirtualService, "id" | "network">,
): ReadonlyMap<Id, number> {
  return new Map(
    records.nodes.flatMap(({ id }) => {
      const counts = records.get(backendTable, backendKey(network, service, id));
      return counts === undefined ? [] : [[id, counts.serving] as const];
    }),
  );
}

/** Returns the id that a service has on one of its networks. */
export function virtualIdOf(service: Id, network: Id): Id {
  return `${shortServiceId(service)}${network.slice(0, 32)}` as Id; // still 64 hexadecimal digits
}

/** Whether nothing of a task runs any more. */
export function hasEnded({ state }: Pick<TaskRecord, "state">): boolean {
  return !["pending", "assigned", "preparing", "starting", "running"].includes(state);
}

/** Whether a task's node is down, and the task may stay if the node returns with it. */
export function mayReturn({ state, desiredState }: Pick<TaskRecord, "state" | "desiredState">): boolean {
  return state === "orphaned" && desiredState === "running";
}

/** Whether a task could not start, or has ended with an error. */
export function hasFailed({ state }: Pick<TaskRecord, "state">): boolean {
  return state === "failed" || state === "rejected";
}

/** Each remark is a write in the cluster, so a task gets only so many. */
const mostRemarks = 20;

/** Whether a report with a task's present state says something new. A remark can always be taken back. */
export function isNewRemark(
  task: TaskRecord,
  { State, Message, IsUnreachable, Listeners }: TaskReport,
): boolean {
  if (State !== "starting" && State !== "running") return false;
  if (IsUnreachable && !task.isUnreachable) return State === "starting";
  if (Message === "" && task.message !== "") return true;
  const isKnown = Message === task.message && deepEqual(Listeners ?? unchecked, task.listeners ?? unchecked);
  return !isKnown && (task.remarks ?? 0) < mostRemarks;
}

const unchecked = { checked: "", closed: [] };

/** Returns the ports in a task to which its published ports lead. `virtuals` may include those of other services. */
export function publishedPorts(
  virtuals: Iterable<VirtualService>,
  template: Pick<TaskTemplate, "service" | "ports" | "boundPorts">,
) {
  const [{ service }, ports] = [template, hostPortsOf(template)];
  const mesh = [...virtuals]
    .filter(({ id, network }) => id === virtualIdOf(service, network))
    .flatMap(meshPortsOf);
  return [...mesh, ...ports.map(({ Protocol, Target }) => ({ protocol: Protocol, port: Target }))];
}

/** Returns a short text that changes with the ports. It is empty without ports. */
export function digestOf(ports: ReturnType<typeof publishedPorts>): string {
  const text = [...new Set(ports.map(({ port, protocol }) => `${port}/${protocol}`))].sort().join();
  return text && createHash("sha256").update(text).digest("hex").slice(0, 12);
}

/** Whether a task's node will still say whether it listens on its ports. `digest` is the {@link digestOf} the ports that it has now. */
export function awaitsCheck({ listeners, remarks = 0 }: TaskRecord, digest: string): boolean {
  return listeners !== undefined && remarks < mostRemarks && listeners.checked !== digest;
}

/** Whether a task should take connections, but does not listen on its published ports. */
export function isStuck({ state, isUnreachable }: TaskRecord): boolean {
  return state === "starting" && isUnreachable === true;
}
