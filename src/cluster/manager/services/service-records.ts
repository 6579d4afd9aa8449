import type {
  HealthCheck,
  ServicePort,
  ServiceSpec,
  TaskImage,
  TaskSandbox,
  TaskState,
} from "../../../api/index.ts";
import type { VirtualService } from "../../../balancer/index.ts";
import type { Id } from "../../../core/index.ts";
import type { StoreKey, StoreReader } from "../../../store/index.ts";

/** A service of the cluster. */
export interface ServiceRecord {
  readonly id: Id;
  /** Times of the creation and of the last change, in ms since 1970. */
  readonly created: number;
  readonly updated: number;
  /** Counts the changes. */
  readonly version: number;
  /** The version with which the last change of the tasks came. Tasks of another version are replaced. */
  readonly taskVersion: number;
  readonly spec: ServiceSpec;
  /** The configuration before the last change, for a rollback. */
  readonly former?: Pick<ServiceRecord, "spec" | "taskVersion">;
  /** Absent until the first change of the tasks. */
  readonly update?: UpdateProgress;
}

/** How far the replacement of a service's tasks is. */
export interface UpdateProgress {
  readonly state: "updating" | "paused" | "completed" | "rolling-back" | "rolled-back";
  readonly message: string;
  /** The service's version with which the update began. Times could not tell the update's tasks, because managers have different clocks. */
  readonly since: number;
  /** Time at which this state began, in ms since 1970. */
  readonly changed: number;
}

/** The part of a service's configuration that a running task cannot follow. */
export interface TaskTemplate {
  readonly sandbox: TaskSandbox;
  /** The ports of mode `host`. */
  readonly ports: readonly ServicePort[];
  readonly image?: TaskImage;
  readonly health?: HealthCheck;
}

/** Returns what each task of a service runs. Aliases belong to the service, not to its tasks. */
export function taskTemplate({ Sandbox, Ports, Image, Health }: ServiceSpec): TaskTemplate {
  return {
    sandbox: { ...Sandbox, Networks: Sandbox.Networks.map(({ Aliases: _, ...endpoint }) => endpoint) },
    ports: Ports.filter(({ Mode }) => Mode === "host"),
    ...(Image && { image: Image }),
    ...(Health && { health: Health }),
  };
}

/** The label of a task's container, with the task's id. */
export const taskLabel = "weft.task";

/** One container of a service. The records of ended tasks stay for a while, so that people see why they ended. */
export interface TaskRecord extends TaskTemplate {
  readonly id: Id;
  /** Also the name of the container on the node. */
  readonly name: string;
  readonly service: Id;
  /** Counts the replicas from 1. A task and its successors have the same slot. 0 for services of mode `global`. */
  readonly slot: number;
  /** The only node that may run the task. Set for services of mode `global`. */
  readonly onlyNode?: Id;
  /** The node that runs the task. */
  readonly node?: Id;
  /** The {@link ServiceRecord.taskVersion} with which the task was created. */
  readonly version: number;
  /** The service's constraints at the creation of the task, if it had any. */
  readonly constraints?: readonly string[];
  /** The {@link ServiceRecord.version} at the creation of the task. */
  readonly serviceVersion: number;
  readonly wanted: "running" | "shutdown";
  readonly state: TaskState;
  readonly message: string;
  /** Times of the creation and of the last change of the state, in ms since 1970. */
  readonly created: number;
  readonly changed: number;
  /** No node gets the task before this time, in ms since 1970. */
  readonly notBefore: number;
  /** The task that has to end before a node gets this one. */
  readonly after?: Id;
  /** How many tasks of the slot have failed one after the other before this one. */
  readonly failures: number;
  /** Since when a ready node should have started the task, in ms since 1970. */
  readonly startAsked?: number | undefined;
  /** Since when a ready node should have stopped the task, in ms since 1970. */
  readonly stopAsked?: number | undefined;
  /** Set on an orphaned task whose node has said since then that it still runs. */
  readonly stillRuns?: true | undefined;
  /** Set on a task that was orphaned by a manager that heard nobody. If the task still runs, it wins over its successor. */
  readonly isDoubtful?: true | undefined;
}

/** Asks the nodes for the output of a service's tasks, as long as somebody reads it. */
export interface LogRequest {
  readonly id: Id;
  readonly service: Id;
  /** The manager at which the reader waits. */
  readonly manager: Id;
  /** The number of lines from the end of each task's output. */
  readonly tail?: number;
  /** In ms since 1970. */
  readonly since?: number;
  readonly follow: boolean;
}

/** Folders that all nodes get. They have no commands and no variables, which may be secret. */
export const virtualFolder = "virtual-services/";
export const logRequestFolder = "log-requests/";
/** The {@link TaskCounts} of each service on each node: `backends/SERVICE/NODE`. A node's gossip cannot announce more backends. */
export const backendFolder = "backends/";

/** How many tasks of a service a node has that should run, and that it is stopping. */
export interface TaskCounts {
  readonly serving: number;
  readonly stopping: number;
}

/** Returns the key of the {@link TaskCounts} of a service on a node. `service` may be the id of a {@link VirtualService}. */
export function backendKey(service: Id, node: Id): StoreKey {
  return `${backendFolder}${service.slice(0, 32)}/${node}`; // the half that virtualIdOf() keeps
}

/** Returns the id that a service has on one of its networks. */
export function virtualIdOf(service: Id, network: Id): Id {
  return `${service.slice(0, 32)}${network.slice(0, 32)}` as Id; // still 64 hexadecimal digits
}

/** Returns the key of a service's {@link VirtualService} on a network. */
export function virtualKey(service: Id, network: Id): StoreKey {
  return `${virtualFolder}${service}/${network}`;
}

/** Returns one service, or all services, on each of their networks. */
export function virtualsIn(reader: StoreReader, service = ""): readonly VirtualService[] {
  return Array.from(reader.range(virtualFolder + service), ({ value }) => value as VirtualService); // only managers write this folder
}

/** Folders of the manager's store. Each node gets the part of the tasks' folder that has its id. */
export const serviceFolder = "services/";
export const taskFolder = "tasks/";

/** Returns the key of a service's record. */
export function serviceKey(id: Id): StoreKey {
  return serviceFolder + id;
}

/** Returns the folder of a node's tasks. */
export function tasksOfNode(node: Id): StoreKey {
  return `${taskFolder}${node}/`;
}

/** Returns the key of a task's record. */
export function taskKey({ id, node }: Pick<TaskRecord, "id" | "node">): StoreKey {
  return (node === undefined ? `${taskFolder}waiting/` : tasksOfNode(node)) + id;
}

/** Returns all services. */
export function servicesIn(reader: StoreReader): readonly ServiceRecord[] {
  return Array.from(reader.range(serviceFolder), ({ value }) => value as ServiceRecord); // only the manager writes this folder
}

/** Returns all tasks, or those of a node. */
export function tasksIn(reader: StoreReader, node?: Id): readonly TaskRecord[] {
  const folder = node === undefined ? taskFolder : tasksOfNode(node);
  return Array.from(reader.range(folder), ({ value }) => value as TaskRecord); // as above
}

/** Whether nothing of a task runs any more. */
export function hasEnded({ state }: Pick<TaskRecord, "state">): boolean {
  return !["pending", "assigned", "preparing", "starting", "running"].includes(state);
}

/** Whether a task's node is down, and the task may stay if the node returns with it. */
export function mayReturn({ state, wanted }: Pick<TaskRecord, "state" | "wanted">): boolean {
  return state === "orphaned" && wanted === "running";
}

/** Whether a task could not start, or has ended with an error. */
export function hasFailed({ state }: Pick<TaskRecord, "state">): boolean {
  return state === "failed" || state === "rejected";
}
