import type { Duplex } from "node:stream";
import type {
  Attach,
  AuthConfig,
  Cluster,
  ClusterInit,
  ClusterJoin,
  ClusterKeys,
  ClusterMembership,
  ClusterRestore,
  ClusterUpdate,
  Container,
  ContainerConsole,
  ContainerCreate,
  ContainerEndpoint,
  ContainerProcess,
  ContainerStats,
  ContainerSummary,
  Created,
  Detach,
  DriftItem,
  Engine,
  EngineAdd,
  EngineChanges,
  Event,
  Exposure,
  Filters,
  Finding,
  FlowReport,
  Image,
  ImageImport,
  ImageLoad,
  ImagePull,
  ImageRemoval,
  Info,
  JoinToken,
  JoinTokenOptions,
  Network,
  NetworkConnect,
  NetworkCreate,
  NetworkDisconnect,
  Node,
  NodeList,
  NodePing,
  NodeRole,
  NodeUpdate,
  NodeVolumes,
  Plan,
  PlanRequest,
  PolicyApply,
  PolicyInfo,
  PolicyMatrix,
  PolicyReport,
  PruneReport,
  PullProgress,
  RepairReport,
  Secret,
  SecretCreate,
  Service,
  ServiceChange,
  ServiceProgress,
  ServiceRequest,
  StackChange,
  StackSpec,
  Task,
  TaskOutput,
  Trace,
  TraceRequest,
  Version,
  Volume,
  VolumeCreate,
  VolumeMove,
  VolumeRelease,
  VolumeRemoval,
  WaitResult,
} from "./schema/index.ts";

/** Selects lines of a sandbox's output. */
export interface LogQuery {
  /** Number of lines from the end; all lines when not given. */
  readonly tail?: number | undefined;
  /** Only lines from this time on: RFC 3339, seconds since 1970, or a duration before now, such as 10m. */
  readonly since?: string | undefined;
  /** Only lines from before this time, in the same formats. */
  readonly until?: string | undefined;
  /** Continue with new lines until the command has ended or `signal` fires. */
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

/** Selects packets. */
export interface CaptureQuery {
  readonly port?: number | undefined;
  readonly signal: AbortSignal;
}

/** Selects flows. */
export interface FlowQuery {
  /** Go on until `signal` fires. */
  readonly follow: boolean;
  /** Only those that are denied, or that an audited policy would deny. */
  readonly denied: boolean;
  readonly network?: string | undefined;
  /** The name of a container, a service, a node or an outside server, or an address or a subnet. */
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  /** As in a policy, but a port without a protocol is that of any. */
  readonly port?: string | undefined;
  readonly signal: AbortSignal;
}

/** Selects events. */
export interface EventQuery {
  /** Only events after this one: an event's id, or a time as in {@link LogQuery}. Only new events when not given. */
  readonly since?: string | undefined;
  /** The time at which the stream ends. */
  readonly until?: string | undefined;
  readonly filters: Filters;
  readonly signal: AbortSignal;
}

/**
 * The parts of a host's daemon that answer requests, independent of how clients reach them. `reference` is a name, an id,
 * or the beginning of an id. The requests have already passed their schemas. A refused request throws a WeftError and
 * changes nothing.
 *
 * The routes call these interfaces and not the classes, because the classes are in folders that api may not import.
 */
export interface HostService {
  readonly networks: NetworkOperations;
  readonly policies: PolicyOperations;
  readonly containers: ContainerOperations;
  readonly host: HostOperations;
  readonly images: ImageOperations;
  readonly volumes: VolumeOperations;
  readonly cluster: ClusterOperations;
  readonly secrets: SecretOperations;
  readonly configs: SecretOperations;
  readonly services: ServiceOperations;
  readonly channels: ChannelOperations;
  readonly engines: EngineOperations;
  readonly explain: ExplainOperations;
}

/** The parts that a copy of the host has for POST /v1/plan. The other parts involve other hosts or other programs. */
export type PlannedService = Pick<HostService, "networks" | "containers" | "host">;

/** The operations on networks. */
export interface NetworkOperations {
  createNetwork(request: NetworkCreate): Promise<Created>;
  /** Returns the networks in the order of their creation, without their containers. */
  networks(filters: Filters): readonly Network[];
  network(reference: string, options: { readonly verbose: boolean }): Promise<Network>;
  removeNetwork(reference: string, options?: { readonly force: boolean }): Promise<void>;
  /** Removes the networks that no sandbox uses. */
  pruneNetworks(filters: Filters): Promise<PruneReport>;
  connect(network: string, request: NetworkConnect): Promise<void>;
  disconnect(network: string, request: NetworkDisconnect): Promise<void>;
  /** Gives the programs of this host the network's names and VIPs. */
  exposeNetwork(reference: string): Promise<Exposure>;
  unexposeNetwork(reference: string): Promise<void>;
}

/** The operations on network policies. Those of an overlay network need a manager. */
export interface PolicyOperations {
  /** Resolves when the policies hold. Throws POLICY_REJECTED. */
  applyPolicies(request: PolicyApply): Promise<PolicyReport>;
  /** Returns the policies by their names. The filters are `name`, `network` and `stack`. */
  policies(filters: Filters): readonly PolicyInfo[];
  policy(name: string): PolicyInfo;
  /** Removes all or none. Throws POLICY_NOT_FOUND, and POLICY_REJECTED if a test of another policy would fail. */
  removePolicies(names: readonly string[]): Promise<PolicyReport>;
  matrix(network: string): Promise<PolicyMatrix>;
  /** Yields the flows of this host, and on a manager those of all nodes. Throws for an invalid query before the first item. */
  flows(query: FlowQuery): AsyncIterable<FlowReport>;
}

/** The operations that change sandboxes and their commands. */
export interface ContainerOperations {
  /** Creates a sandbox with its networks. With `start`, the command runs in the background when this resolves. */
  createContainer(request: ContainerCreate, options: { readonly start: boolean }): Promise<Created>;
  removeContainer(reference: string, options: { readonly force: boolean }): Promise<void>;
  startContainer(reference: string): Promise<void>;
  /** `timeout`: seconds until SIGKILL; the sandbox's own stop timeout when undefined. */
  stopContainer(reference: string, options: { readonly timeout: number | undefined }): Promise<void>;
  killContainer(reference: string, options: { readonly signal: string }): Promise<void>;
  restartContainer(reference: string, options: { readonly timeout: number | undefined }): Promise<void>;
}

/** The operations on the host's images. */
export interface ImageOperations {
  /** Returns the images, newest first. The filters are `reference`, `label` and `dangling`. */
  images(filters: Filters): readonly Image[];
  image(reference: string): Image;
  /** Yields the steps of a pull. The last item has the image or the error. `signal` ends the pull, which leaves nothing then. */
  pullImage(request: ImagePull, signal: AbortSignal): AsyncIterable<PullProgress>;
  importImage(request: ImageImport, signal: AbortSignal): Promise<Image>;
  loadImages(request: ImageLoad, signal: AbortSignal): Promise<readonly Image[]>;
  tagImage(reference: string, name: string): Promise<void>;
  /** With `force`, removes also an image with several names, and the name of an image that a sandbox has. */
  removeImage(reference: string, options: { readonly force: boolean }): Promise<ImageRemoval>;
  /** Removes the images that no sandbox has: with `all` all of them, and otherwise those without a tag. */
  pruneImages(options: { readonly all: boolean }): Promise<ImageRemoval>;
  /** Asks the registry whether it accepts a login. The daemon does not keep the login. */
  checkAuth(login: AuthConfig, signal: AbortSignal): Promise<void>;
}

/** The operations on the host's volumes. */
export interface VolumeOperations {
  createVolume(request: VolumeCreate): Promise<Volume>;
  /** Returns the volumes by their names. The filters are `name`, `label` and `dangling`. */
  volumes(filters: Filters): readonly Volume[];
  volume(name: string): Volume;
  removeVolume(name: string): Promise<void>;
  /** Removes the volumes that no sandbox has and that pass the filters. */
  pruneVolumes(filters: Filters): Promise<VolumeRemoval>;
}

/** The operations on the cluster's secrets, or on its configs. All throw NOT_IN_CLUSTER and NOT_A_MANAGER. */
export interface SecretOperations {
  create(request: SecretCreate): Promise<Created>;
  /** Returns the latest version of each, by their names. The filters are `id`, `name` and `label`. */
  list(filters: Filters): readonly Secret[];
  inspect(reference: string): Secret;
  remove(reference: string): Promise<void>;
}

/** The operations on the cluster and its nodes. All but `init` and `join` throw NOT_IN_CLUSTER on a host without one. */
export interface ClusterOperations {
  /** Yields a file with all records and secrets of the cluster. It works without a quorum too. */
  backupCluster(): Promise<AsyncIterable<Uint8Array>>;
  /** Makes this host the only manager of the cluster in a backup. */
  restoreCluster(request: ClusterRestore): Promise<ClusterMembership>;
  /** Creates a cluster with this host as its first manager. */
  init(request: ClusterInit): Promise<ClusterMembership>;
  join(request: ClusterJoin): Promise<ClusterMembership>;
  /** With `force`, leaves also if sandboxes use the cluster's networks, as the last manager, or if no manager answers. */
  leave(options: { readonly force: boolean }): Promise<void>;
  inspect(): Promise<Cluster>;
  update(request: ClusterUpdate): Promise<void>;
  /** Returns what a host needs to join with this role. */
  joinToken(role: NodeRole, options: JoinTokenOptions): Promise<JoinToken>;

  /** Describes the keys by which the nodes encrypt what they send to each other. */
  keys(): Promise<ClusterKeys>;
  /** Begins to replace the keys. */
  rotateKeys(): Promise<void>;
  /** Begins to replace the CA, the certificates of all nodes, and the join tokens. */
  rotateCa(): Promise<void>;

  /** Returns the nodes in the order in which they joined. The filters are `id`, `name`, `label` and `role`. */
  nodes(filters: Filters): Promise<readonly Node[]>;
  /** `reference` may also be `self`, for this node. */
  node(reference: string): Promise<Node>;
  updateNode(reference: string, request: NodeUpdate): Promise<void>;
  /** With `force`, removes also a node that is ready. */
  removeNode(reference: string, options: { readonly force: boolean }): Promise<void>;
}

/** The operations on the cluster's services. All throw NOT_IN_CLUSTER and NOT_A_MANAGER. */
export interface ServiceOperations {
  createService(request: ServiceRequest): Promise<ServiceChange>;
  /** Returns the services by their names. The filters are `id`, `name`, `label` and `mode`. */
  services(filters: Filters): Promise<readonly Service[]>;
  service(reference: string): Promise<Service>;
  /** Returns the tasks by their slots, and in each slot the newest first. */
  tasks(service: string): Promise<readonly Task[]>;
  /** Returns the tasks of all services. The filters are `id`, `name`, `service`, `node`, `label`, `state` and `desired-state`. */
  clusterTasks(filters: Filters): Promise<readonly Task[]>;
  /** Yields services and their tasks, and then each change. Ends when one is removed, or this host is no manager any more. */
  serviceProgress(references: readonly string[], signal: AbortSignal): AsyncIterable<ServiceProgress>;
  /** `version` is the service's version that the request is based on. */
  updateService(reference: string, request: ServiceRequest, version: number): Promise<ServiceChange>;
  /** Yields the output of a service's tasks on all nodes. `tail` counts for each task. */
  serviceLogs(reference: string, query: Omit<LogQuery, "until">): AsyncIterable<TaskOutput>;
  rollbackService(reference: string): Promise<ServiceChange>;
  removeService(reference: string): Promise<void>;
  /** Creates or changes all networks and services of a stack, or none. */
  deployStack(name: string, spec: StackSpec, signal?: AbortSignal): Promise<readonly StackChange[]>;
  /** Resolves when the stack's tasks have ended and its networks are gone. */
  removeStack(name: string, signal: AbortSignal): Promise<readonly StackChange[]>;
  /** Lists the volumes of all nodes. The filters are `name`, `label` and `dangling`. */
  clusterVolumes(filters: Filters): Promise<readonly NodeVolumes[]>;
  /** Removes a volume's bindings on one node. Throws VOLUME_NOT_FOUND, VOLUME_IN_USE and VOLUME_CONFLICT. */
  releaseVolume(name: string, move: VolumeMove): Promise<VolumeRelease>;
}

/** What takes over the connection of a request. */
export interface Upgrade {
  /** Says what is at the other end, such as `task web.1.0123456789ab on node2`. */
  readonly peer: string;
  /** Is called once, also if the client has gone meanwhile. The server destroys the connection when it closes. */
  take(connection: Duplex): void;
}

/** The operations that open a channel to a container; see schema/channel.ts. */
export interface ChannelOperations {
  /** Throws CONTAINER_NOT_FOUND and CONTAINER_NOT_RUNNING. */
  containerStream(reference: string): Upgrade;
  /**
   * `reference` names a task, a slot or a service. Throws NOT_IN_CLUSTER, NOT_A_MANAGER, SERVICE_NOT_FOUND, TASK_NOT_RUNNING,
   * NODE_UNREACHABLE and QUOTA_EXCEEDED.
   */
  taskStream(reference: string, signal: AbortSignal): Promise<Upgrade>;
}

/** The operations on container engines whose containers use weft's networks. */
export interface EngineOperations {
  engines(): Promise<readonly Engine[]>;
  /** Lets an engine use weft's networks. Replaces the engine of the same name. */
  addEngine(engine: EngineAdd): Promise<EngineChanges>;
  removeEngine(name: string): Promise<EngineChanges>;
  /** Connects an engine's container to a network. Creates its sandbox first if it has none. */
  createAttachment(request: Attach): Promise<ContainerEndpoint>;
  /** Disconnects an engine's container, and removes its sandbox with its last network. Does nothing if that is done already. */
  removeAttachment(request: Detach): Promise<void>;
}

/** The operations that say how the network is, and why something does not work. */
export interface ExplainOperations {
  /** Throws CONTAINER_NOT_FOUND and NODE_UNREACHABLE. A target that cannot be reached is no error. */
  trace(request: TraceRequest): Promise<Trace>;
  /** Yields a pcapng file. Throws CONTAINER_NOT_FOUND and CONTAINER_NOT_RUNNING before the first piece. */
  capture(reference: string, query: CaptureQuery): AsyncIterable<Uint8Array>;
  /**
   * Yields events until `until` or `signal`, beginning when the first item is requested. Throws for an invalid query
   * before the first item.
   */
  events(query: EventQuery): AsyncIterable<Event>;
  stats(): Promise<readonly ContainerStats[]>;
  /** Throws NOT_IN_CLUSTER. */
  pingNodes(): Promise<readonly NodePing[]>;
  /** This and the next three ask all nodes. A host without a cluster asks itself. They throw NOT_A_MANAGER and NO_QUORUM. */
  clusterDoctor(): Promise<readonly NodeList<Finding>[]>;
  clusterEngines(): Promise<readonly NodeList<Engine>[]>;
  clusterStats(): Promise<readonly NodeList<ContainerStats>[]>;
  clusterContainers(
    filters: Filters,
    options: { readonly all: boolean },
  ): Promise<readonly NodeList<ContainerSummary>[]>;
}

/** The other operations: they describe the host and its sandboxes, check the host, and wait. */
export interface HostOperations {
  version(): Version;
  info(): Info;

  /** Returns the running sandboxes, newest first. With `all`, returns the others too. */
  containers(filters: Filters, options: { readonly all: boolean }): readonly ContainerSummary[];
  container(reference: string): Promise<Container>;
  /**
   * Resolves when the sandbox's command has ended, or at once when it is not running. With `start`, first starts the
   * command and then waits for the end of this run only.
   */
  waitContainer(
    reference: string,
    options: { readonly start: boolean; readonly signal: AbortSignal },
  ): Promise<WaitResult>;
  /**
   * Yields the command's standard output and error as whole lines of the CRI's log format, `TIME stdout|stderr F|P
   * TEXT`. P marks a piece of an output line, F the last piece. Throws before the first chunk when the sandbox does not
   * exist.
   */
  logs(reference: string, query: LogQuery): AsyncIterable<Uint8Array>;
  /**
   * Returns where to connect to a sandbox's command. Prepares a command that was never started for its start, so that
   * the client receives all of its output. Throws CONTAINER_NOT_RUNNING when the command has ended or waits for a
   * restart.
   */
  attachContainer(reference: string): Promise<ContainerConsole>;
  /** Throws CONTAINER_NOT_RUNNING. */
  containerProcesses(reference: string): Promise<readonly ContainerProcess[]>;

  drift(): Promise<readonly DriftItem[]>;
  repair(): Promise<RepairReport>;
  doctor(): Promise<readonly Finding[]>;
  plan(request: PlanRequest): Promise<Plan>;
  /** Returns the daemon's metrics in Prometheus' text format. */
  metrics(): Promise<string>;
  /** Yields a consistent copy of the store as the content of one file. */
  backup(signal: AbortSignal): AsyncIterable<Uint8Array>;
}
