import { createHash } from "node:crypto";
import { z } from "zod";
import {
  HealthCheck,
  Reservations,
  ServicePort,
  ServiceSpec,
  TaskContainer,
  TaskState,
} from "../api/index.ts";
import { meshPortsOf, VirtualService } from "../balancer/index.ts";
import { ClusterTable, type NodeRecords } from "../cluster/index.ts";
import { deepEqual, type Id, shortId } from "../core/index.ts";
import { SecretFile } from "../secrets/index.ts";
import { arrayOf, IdText, mapOf, recordOf } from "../store/index.ts";
import { ClosedPort, StorageKind, type TaskReport } from "./protocol.ts";

/** How far the replacement of a service's tasks is. */
const UpdateProgress = recordOf({
  state: z.enum(["updating", "paused", "completed", "rolling-back", "rolled-back"]),
  message: z.string(),
  /** The service's version with which the update began. Times could not tell the update's tasks, because managers have different clocks. */
  since: z.number(),
  /** Set if a new task failed: its name, and the service's version at that moment. An automatic rollback keeps it. */
  failure: recordOf({ task: z.string(), version: z.number() }).optional(),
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
  container: TaskContainer,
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

/** What the managers want from a task. Reports from nodes never add to it. */
const TaskSpec = recordOf({
  /** The ID of its {@link TaskTemplate}. */
  template: IdText,
  /** Set if the managers have registry credentials for its image. */
  hasLogin: z.literal(true).optional(),
  /** The service's `taskVersion` when the task was created. */
  version: z.number(),
  /** The service's `version` when the task was created. */
  serviceVersion: z.number(),
  desiredState: z.enum(["running", "shutdown"]),
  /** The task is not scheduled before this time, in ms since 1970. */
  notBefore: z.number(),
  /** While set, the node prepares the task but must not start it; see manager/handover.ts. */
  isHeld: z.literal(true).optional(),
  /** The volumes that are known to be on the task's node. If one is missing, the node rejects the task instead of creating it. */
  requiredVolumes: arrayOf(z.string()).optional(),
  /** The number of consecutive failures in the slot before this task. */
  failures: z.number(),
  /** Set during an update. The task gets traffic only once it listens on its published ports, except those that were already closed. */
  mustListen: recordOf({ except: arrayOf(z.string()) }).optional(),
});
export type TaskSpec = z.infer<typeof TaskSpec>;

/** What the task's node and the scheduler have observed. Times are in ms since 1970. */
const TaskStatus = recordOf({
  state: TaskState,
  message: z.string(),
  /** When the task entered its state. */
  changed: z.number(),
  /** The service's `version` when the task was found to be blocked. A later change may unblock it, so the message expires then. */
  refusedVersion: z.number().optional(),
  /** When the start and stop timeouts began. They run only while the node is ready. */
  startAsked: z.number().optional(),
  stopAsked: z.number().optional(),
  /** The result of the node's last check of the published ports. */
  listeners: recordOf({ checked: z.string(), closed: arrayOf(z.string()) }).optional(),
  /** Set while a task with `mustListen` is late opening its ports. */
  isUnreachable: z.literal(true).optional(),
  /** The number of reports that changed the message but not the state. */
  remarks: z.number().optional(),
  /** When the task entered the state `running`. */
  runningSince: z.number().optional(),
  /** As in {@link TaskReport}. */
  storage: arrayOf(StorageKind).optional(),
  unmountedVolumes: z.string().optional(),
  /** Set if the task counts as ended although nobody has seen its container stop. */
  presumedEnd: recordOf({
    /** With `manager-isolated`, the manager had lost all nodes at once, so a task that returns wins over its replacement. */
    cause: z.enum(["node-down", "manager-isolated", "timeout"]),
    /** Set once the node has reported that the task is still running. */
    isRefuted: z.literal(true).optional(),
  }).optional(),
});
export type TaskStatus = z.infer<typeof TaskStatus>;

/** One container of a service. Records of finished tasks are kept for a while, so that users can see why they stopped. */
const TaskRecord = recordOf({
  id: IdText,
  /** Also the name of the container on the node. */
  name: z.string(),
  service: IdText,
  /** The replica number, from 1. A task and its replacements share a slot. 0 for global services. */
  slot: z.number(),
  /** The only node that may run the task. Set for global services. */
  onlyNode: IdText.optional(),
  /** The node that the task is assigned to. */
  node: IdText.optional(),
  /** In ms since 1970. */
  created: z.number(),
  spec: TaskSpec,
  status: TaskStatus,
});
export type TaskRecord = z.infer<typeof TaskRecord>;

/** The tasks by {@link taskKey}. */
export const taskTable = new ClusterTable({
  name: "tasks",
  schema: TaskRecord,
  audience: "one node",
  topicOf: ({ spec }) => spec.template,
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
export function hasEnded({ status }: TaskRecord): boolean {
  return isTerminal(status.state);
}

/** Whether a state is one in which a task has ended. */
export function isTerminal(state: TaskState): boolean {
  return !["pending", "assigned", "preparing", "ready", "starting", "running"].includes(state);
}

/** Whether a task's node is down, and the task may stay if the node returns with it. */
export function mayReturn({ spec, status }: TaskRecord): boolean {
  return status.state === "orphaned" && spec.desiredState === "running";
}

/** Whether a task's node has yet to start its container. */
export function isBeingPrepared({ status: { state } }: TaskRecord): boolean {
  return state === "assigned" || state === "preparing" || state === "ready";
}

/** Whether a task was allowed to start, and its node has not confirmed that it has stopped. */
export function mayBeRunning(task: TaskRecord): boolean {
  if (task.node === undefined || task.spec.isHeld) return false;
  return !hasEnded(task) || task.status.presumedEnd !== undefined;
}

/** Whether a report proves an end that was only presumed. */
export function confirmsEnd({ status }: TaskRecord, { State, IsUnconfirmed }: TaskReport): boolean {
  return status.presumedEnd !== undefined && isTerminal(State) && !IsUnconfirmed;
}

/** Whether a task has a writable named volume or bind-mounted directory. Known once its node has prepared it. */
export function isWriter({ status }: TaskRecord): boolean {
  return status.storage?.some((kind) => kind !== "disposable") === true;
}

/** Whether a task writes to storage that other nodes may mount too. */
export function writesSharedStorage({ status }: TaskRecord): boolean {
  return status.storage?.some((kind) => kind === "network" || kind === "directory") === true;
}

/** Whether a task could not start, or has ended with an error. */
export function hasFailed({ status: { state } }: TaskRecord): boolean {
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
  if (IsUnreachable && !task.status.isUnreachable) return State === "starting";
  if (Message === "" && task.status.message !== "") return true;
  const isKnown =
    Message === task.status.message && deepEqual(Listeners ?? unchecked, task.status.listeners ?? unchecked);
  return !isKnown && (task.status.remarks ?? 0) < mostRemarks;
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
export function awaitsCheck({ status: { listeners, remarks = 0 } }: TaskRecord, digest: string): boolean {
  return listeners !== undefined && remarks < mostRemarks && listeners.checked !== digest;
}

/** Whether a task should take connections, but does not listen on its published ports. */
export function isStuck({ status: { state, isUnreachable } }: TaskRecord): boolean {
  return state === "starting" && isUnreachable === true;
}
