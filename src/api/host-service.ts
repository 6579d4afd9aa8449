import type { Duplex } from "node:stream";
import type {
  Attach,
  AttachResult,
  AuthConfig,
  BundlePart,
  Capacity,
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
  ContainerProcess,
  ContainerStats,
  ContainerSummary,
  Created,
  Deploy,
  DeployProgress,
  Detach,
  DiskUser,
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
  ImageLookup,
  ImagePull,
  ImageRemoval,
  ImageSource,
  InboundTraceProgress,
  InboundTraceRequest,
  Info,
  JoinToken,
  JoinTokenOptions,
  LocalImage,
  MoveProgress,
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
  Problem,
  Pruned,
  PruneReport,
  PullProgress,
  RepairReport,
  Secret,
  SecretCreate,
  Service,
  ServiceChange,
  ServiceProgress,
  ServiceRequest,
  ServiceRun,
  ServiceRunTask,
  Stack,
  StackChange,
  StackRollback,
  StackSpec,
  StoredContent,
  Task,
  TaskOutput,
  Trace,
  TraceRequest,
  Version,
  Volume,
  VolumeCreate,
  VolumeMoveProgress,
  VolumeRelease,
  VolumeReleaseRequest,
  VolumeRemoval,
  VolumeRemove,
  WaitResult,
  Webhook,
  WebhookCreate,
} from "./schema/index.ts";

export interface LogQuery {
  /** Number of lines to return from the end. Defaults to all. */
  readonly tail?: number | undefined;
  /** Start time: RFC 3339, Unix seconds, or a relative duration such as 10m. */
  readonly since?: string | undefined;
  /** End time (exclusive), in the same formats as `since`. */
  readonly until?: string | undefined;
  /** Include a line that `tail` or `since` cuts through, instead of omitting it. */
  readonly includesCutLines?: boolean;
  /** Keep streaming until the container exits or `signal` fires. */
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

export interface CaptureQuery {
  readonly port?: number | undefined;
  readonly signal: AbortSignal;
}

export interface FlowQuery {
  /** Keep streaming until `signal` fires. */
  readonly follow: boolean;
  /** Only flows that are denied, or that a policy in audit mode would deny. */
  readonly denied: boolean;
  readonly network?: string | undefined;
  /** Name of a container, service, node or external server, or an IP address or subnet. */
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  /** Same syntax as in a policy, except that a bare port number matches any protocol. */
  readonly port?: string | undefined;
  readonly signal: AbortSignal;
}

export interface EventQuery {
  /** Replay events after this event ID or time (see {@link LogQuery}). Defaults to new events only. */
  readonly since?: string | undefined;
  /** The time at which the stream ends. */
  readonly until?: string | undefined;
  readonly filters: Filters;
  readonly signal: AbortSignal;
}

/**
 * The daemon's API, independent of the transport. `reference` is a name, an ID or an ID prefix. Requests are
 * already schema-validated. A rejected request throws a WeftError and changes nothing.
 *
 * Routes depend on these interfaces because the api layer may not import the implementations.
 */
export interface HostService {
  readonly networks: NetworkOperations;
  readonly policies: PolicyOperations;
  readonly containers: ContainerOperations;
  readonly host: HostOperations;
  readonly images: ImageOperations;
  readonly shipping: ShippingOperations;
  readonly volumes: VolumeOperations;
  readonly volumeData: VolumeDataOperations;
  readonly cluster: ClusterOperations;
  readonly secrets: SecretOperations;
  readonly configs: SecretOperations;
  readonly services: ServiceOperations;
  readonly channels: ChannelOperations;
  readonly engines: EngineOperations;
  readonly explain: ExplainOperations;
  readonly disk: DiskOperations;
  readonly webhooks: WebhookOperations;
  /** Throws ENGINE_OWNED if another engine runs the container. `command` is that engine's equivalent. */
  readonly checkOwner: (reference: string, command: string) => void;
}

/** The operations that support dry runs (POST /v1/plan). The rest involve other hosts or processes. */
export type DryRunService = Pick<HostService, "networks" | "containers" | "host" | "checkOwner">;

export interface NetworkOperations {
  createNetwork(request: NetworkCreate): Promise<Created>;
  /** Lists networks in creation order, omitting their containers. */
  networks(filters: Filters): readonly Network[];
  network(reference: string, options: { readonly verbose: boolean }): Promise<Network>;
  removeNetwork(reference: string, options?: { readonly force: boolean }): Promise<void>;
  /** Removes unused networks. */
  pruneNetworks(filters: Filters): Promise<PruneReport>;
  connect(network: string, request: NetworkConnect): Promise<void>;
  disconnect(network: string, request: NetworkDisconnect): Promise<void>;
  /** Makes the network's DNS names and VIPs available to host processes. */
  exposeNetwork(reference: string): Promise<Exposure>;
  unexposeNetwork(reference: string): Promise<void>;
}

/** Network policy operations. Policies on overlay networks require a manager. */
export interface PolicyOperations {
  /** Resolves once the policies are enforced. Throws POLICY_REJECTED. */
  applyPolicies(request: PolicyApply): Promise<PolicyReport>;
  /** Lists policies sorted by name. Filters: `name`, `network`, `stack`. */
  policies(filters: Filters): readonly PolicyInfo[];
  policy(name: string): PolicyInfo;
  /**
   * Removes the policies atomically. Throws POLICY_NOT_FOUND, or POLICY_REJECTED if the removal would break
   * another policy's tests.
   */
  removePolicies(names: readonly string[]): Promise<PolicyReport>;
  matrix(network: string): Promise<PolicyMatrix>;
  /**
   * Streams local flows, or cluster-wide flows on a manager. An invalid query throws before the first item.
   */
  flows(query: FlowQuery): AsyncIterable<FlowReport>;
}

export interface ContainerOperations {
  /** Creates a container and connects its networks. With `start`, also starts it in the background. */
  createContainer(request: ContainerCreate, options: { readonly start: boolean }): Promise<Created>;
  removeContainer(reference: string, options: { readonly force: boolean }): Promise<void>;
  startContainer(reference: string): Promise<void>;
  /** `timeout` is the number of seconds before SIGKILL. Defaults to the container's stop timeout. */
  stopContainer(reference: string, options: { readonly timeout: number | undefined }): Promise<void>;
  killContainer(reference: string, options: { readonly signal: string }): Promise<void>;
  restartContainer(reference: string, options: { readonly timeout: number | undefined }): Promise<void>;
}

export interface ImageOperations {
  /** Lists images, newest first. Filters: `reference`, `label`, `dangling`. */
  images(filters: Filters): readonly Image[];
  image(reference: string): Image;
  /** Streams pull progress, ending with the image or an error. `signal` cancels the pull and cleans up. */
  pullImage(request: ImagePull, signal: AbortSignal): AsyncIterable<PullProgress>;
  importImage(request: ImageImport, signal: AbortSignal): Promise<Image>;
  loadImages(request: ImageLoad, signal: AbortSignal): Promise<readonly Image[]>;
  tagImage(reference: string, name: string): Promise<void>;
  /** `force` allows removing an image with multiple tags, or untagging one that a container uses. */
  removeImage(reference: string, options: { readonly force: boolean }): Promise<ImageRemoval>;
  /** Removes unused untagged images, or every unused image with `all`. */
  pruneImages(options: { readonly all: boolean }): Promise<ImageRemoval>;
  /** Verifies credentials against the registry without storing them. */
  checkAuth(login: AuthConfig, signal: AbortSignal): Promise<void>;
}

export interface VolumeOperations {
  createVolume(request: VolumeCreate): Promise<Volume>;
  /** Lists volumes sorted by name. Filters: `name`, `label`, `dangling`. */
  volumes(filters: Filters): readonly Volume[];
  volume(name: string): Volume;
  removeVolume(name: string): Promise<void>;
  /** Removes unused volumes that match the filters. */
  pruneVolumes(filters: Filters): Promise<VolumeRemoval>;
}

/** Operations on the volumes of any engine. Choosing another `node` requires a manager. */
export interface VolumeDataOperations {
  /** The connection carries a tar archive; see client/transfer.ts. */
  exportVolume(name: string, node: string | undefined): Promise<UpgradeHandler>;
  /** Responds with the name of the node that received the files. */
  importVolume(name: string, node: string | undefined): Promise<UpgradeHandler>;
  /** Throws VOLUME_IN_USE for a volume that holds a service's data, unless `Release` is set. */
  removeNodeVolume(name: string, request: VolumeRemove, signal: AbortSignal): Promise<void>;
  /** Starts a move unless it is already running, and follows it. `signal` doesn't cancel the move. */
  moveVolume(name: string, node: string, signal: AbortSignal): Promise<AsyncIterable<VolumeMoveProgress>>;
  /** Lists the running moves, of which there is at most one. */
  volumeMoves(): readonly VolumeMoveProgress[];
  /** Throws VOLUME_NOT_MOVING unless a move is running and includes the volume `name`, if given. */
  cancelVolumeMove(name: string | undefined): Promise<VolumeMoveProgress>;
}

/** Operations shared by secrets and configs. All can throw NOT_IN_CLUSTER or NOT_A_MANAGER. */
export interface SecretOperations {
  create(request: SecretCreate): Promise<Created>;
  /** Lists the latest version of each secret, sorted by name. Filters: `id`, `name`, `label`. */
  list(filters: Filters): readonly Secret[];
  inspect(reference: string): Secret;
  remove(reference: string): Promise<void>;
}

/** Cluster and node operations. All but `init` and `join` throw NOT_IN_CLUSTER on a standalone host. */
export interface ClusterOperations {
  /** Throws UPGRADE_PENDING if a live node has another protocol version, and so would miss a change. */
  requireUpgraded(): Promise<void>;
  /** Streams a backup of all cluster records and secrets. Works even without a quorum. */
  backupCluster(): Promise<AsyncIterable<Uint8Array>>;
  /** Restores a cluster from a backup, with this host as its only manager. */
  restoreCluster(request: ClusterRestore): Promise<ClusterMembership>;
  /** Creates a cluster with this host as its first manager. */
  init(request: ClusterInit): Promise<ClusterMembership>;
  join(request: ClusterJoin): Promise<ClusterMembership>;
  /** With `force`, leaves even if networks are in use, this is the last manager, or no manager responds. */
  leave(options: { readonly force: boolean }): Promise<void>;
  inspect(): Promise<Cluster>;
  update(request: ClusterUpdate): Promise<void>;
  joinToken(role: NodeRole, options: JoinTokenOptions): Promise<JoinToken>;

  /** Describes the keys that encrypt traffic between nodes. */
  keys(): Promise<ClusterKeys>;
  /** Starts rotating the encryption keys. */
  rotateKeys(): Promise<void>;
  /** Starts rotating the CA, all node certificates and the join tokens. */
  rotateCa(): Promise<void>;

  /** Lists nodes in join order. Filters: `id`, `name`, `label`, `role`. */
  nodes(filters: Filters): Promise<readonly Node[]>;
  /** Pass `self` as `reference` for the local node. */
  node(reference: string): Promise<Node>;
  updateNode(reference: string, request: NodeUpdate): Promise<void>;
  /** `force` removes the node even if it is ready. */
  removeNode(reference: string, options: { readonly force: boolean }): Promise<void>;
}

export interface DataOptions {
  /** Start replicas even if they would not get the data that they had. */
  readonly abandonData?: boolean;
}

export interface ChangeOptions extends DataOptions {
  /** Take over requests that Traefik sends to another stack. */
  readonly takeRoutes?: boolean;
}

export interface RestartOptions extends DataOptions {
  /** Stop the tasks on full disks even if their replacements can't start yet, which deletes their files. */
  readonly freeDisk?: boolean;
}

/** Service and stack operations. All can throw NOT_IN_CLUSTER or NOT_A_MANAGER. */
export interface ServiceOperations {
  createService(request: ServiceRequest): Promise<ServiceChange>;
  /** Lists services sorted by name. Filters: `id`, `name`, `label`, `mode`. */
  services(filters: Filters): Promise<readonly Service[]>;
  service(reference: string): Promise<Service>;
  /** Lists tasks sorted by slot, newest first within a slot. */
  tasks(service: string): Promise<readonly Task[]>;
  /** Lists all tasks. Filters: `id`, `name`, `service`, `node`, `label`, `state`, `desired-state`. */
  clusterTasks(filters: Filters): Promise<readonly Task[]>;
  /**
   * Streams a snapshot of the services and their tasks, followed by updates. Ends when one of the services is
   * removed or this host stops being a manager.
   */
  serviceProgress(references: readonly string[], signal: AbortSignal): AsyncIterable<ServiceProgress>;
  /** Follows the replicas that leave a drained node. Ends early if it is no longer drained. Throws NODE_NOT_FOUND. */
  drainProgress(node: string, signal: AbortSignal): AsyncIterable<MoveProgress>;
  /** Starts spreading stateless servers over the nodes, and follows the moves. `signal` doesn't cancel them. */
  rebalance(signal: AbortSignal): AsyncIterable<MoveProgress>;
  /** `version` is the service version that the update is based on. */
  updateService(reference: string, request: ServiceRequest, version: number): Promise<ServiceChange>;
  /** Streams the logs of a task, or of comma-separated services, in time order. `tail` applies per task. */
  serviceLogs(reference: string, query: Omit<LogQuery, "until">): AsyncIterable<TaskOutput>;
  rollbackService(reference: string, options?: ChangeOptions): Promise<ServiceChange>;
  /** Replaces a service's tasks with a rolling update, or runs a job again. */
  restartService(reference: string, options?: RestartOptions): Promise<ServiceChange>;
  /** Runs a scheduled job now. Throws JOB_RUNNING, or INVALID_REQUEST for any other kind of service. */
  triggerService(reference: string, options?: DataOptions): Promise<ServiceChange>;
  /** Prepares a one-off task with a service's settings. It runs while a client is attached to it. */
  runService(reference: string, request: ServiceRun, signal: AbortSignal): Promise<ServiceRunTask>;
  removeService(reference: string): Promise<void>;
  stacks(): readonly Stack[];
  /** Starts a deploy, which the leader completes. Returns its plan. */
  deployStack(name: string, spec: StackSpec, signal?: AbortSignal): Promise<readonly StackChange[]>;
  /** Starts a rollback. Throws STACK_NOT_FOUND, or INVALID_REQUEST if it has no such deploy to return to. */
  rollbackStack(name: string, request: StackRollback, signal?: AbortSignal): Promise<readonly StackChange[]>;
  /** Lists deploys, newest first. Throws STACK_NOT_FOUND. */
  stackHistory(name: string): readonly Deploy[];
  /** Follows a deploy until it ends, or this host stops being a manager. Throws STACK_NOT_FOUND. */
  deployProgress(
    name: string,
    number: number | undefined,
    signal: AbortSignal,
  ): AsyncIterable<DeployProgress>;
  /** Throws STACK_NOT_FOUND, or INVALID_REQUEST if no deploy is running. */
  cancelDeploy(name: string): Promise<Deploy>;
  /** Resolves once the stack's tasks have stopped and its networks are removed. */
  removeStack(name: string, signal: AbortSignal): Promise<readonly StackChange[]>;
  /** Lists volumes on all nodes. Filters: `name`, `label`, `dangling`. */
  clusterVolumes(filters: Filters): Promise<readonly NodeVolumes[]>;
  /** Unbinds a volume from a node. Throws VOLUME_NOT_FOUND, VOLUME_IN_USE or VOLUME_CONFLICT. */
  releaseVolume(name: string, request: VolumeReleaseRequest): Promise<VolumeRelease>;
}

/** Handler that takes over a connection after an HTTP upgrade. */
export interface UpgradeHandler {
  /** Describes the remote container, such as `task web.1.0123456789ab on node2`. */
  readonly peer: string;
  /** Called exactly once, even if the client has disconnected. Server shutdown destroys the connection. */
  take(connection: Duplex): void;
}

/** Distributes images without a registry. */
export interface ShippingOperations {
  /** Looks up a local image's tag in its registry, and decides which of the two to deploy. Throws INVALID_NAME. */
  imageSource(image: LocalImage): Promise<ImageSource>;
  /** Returns what this node has of a shipped image. */
  lookUpImage(image: ImageLookup): Promise<StoredContent>;
  /** Receives one image; see image-transfer.ts. Throws NOT_IN_CLUSTER or NOT_A_MANAGER. */
  uploadImage(): UpgradeHandler;
}

/** Opens channels for exec, attach and port forwarding; see schema/channel.ts. */
export interface ChannelOperations {
  /** Throws CONTAINER_NOT_FOUND or CONTAINER_NOT_RUNNING. */
  containerStream(reference: string): UpgradeHandler;
  /**
   * `reference` names a task, a slot or a service. Throws NOT_IN_CLUSTER, NOT_A_MANAGER, SERVICE_NOT_FOUND,
   * TASK_NOT_RUNNING, NODE_UNREACHABLE and QUOTA_EXCEEDED.
   */
  taskStream(reference: string, signal: AbortSignal): Promise<UpgradeHandler>;
}

/** Integration with external container engines that use weft networks. */
export interface EngineOperations {
  engines(): Promise<readonly Engine[]>;
  /** Registers an engine, replacing any existing one with the same name. */
  addEngine(engine: EngineAdd): Promise<EngineChanges>;
  removeEngine(name: string, options: { readonly force: boolean }): Promise<EngineChanges>;
  /** Connects an engine's container to a network, creating its sandbox if needed. */
  createAttachment(request: Attach): Promise<AttachResult>;
  /** Disconnects an engine's container, and removes its sandbox if no networks remain. Idempotent. */
  removeAttachment(request: Detach): Promise<void>;
}

/** The receivers of notifications. All can throw NOT_IN_CLUSTER or NOT_A_MANAGER. */
export interface WebhookOperations {
  /** Throws WEBHOOK_EXISTS, or INVALID_REQUEST for a bad URL or too many webhooks. */
  add(request: WebhookCreate): Promise<void>;
  list(): readonly Webhook[];
  /** Throws WEBHOOK_NOT_FOUND or WEBHOOK_FAILED. */
  test(name: string): Promise<void>;
  /** Throws WEBHOOK_NOT_FOUND. */
  remove(name: string): Promise<void>;
}

/** Observability and troubleshooting operations. */
export interface ExplainOperations {
  problems(): Promise<readonly Problem[]>;
  /** Throws CONTAINER_NOT_FOUND or NODE_UNREACHABLE. An unreachable target is not an error. */
  trace(request: TraceRequest): Promise<Trace>;
  /** Waits for an outside client and follows it. Throws INVALID_REQUEST or NODE_UNREACHABLE before the first item. */
  traceInbound(request: InboundTraceRequest, signal: AbortSignal): AsyncIterable<InboundTraceProgress>;
  /** Streams a pcapng file. Throws CONTAINER_NOT_FOUND or CONTAINER_NOT_RUNNING before the first chunk. */
  capture(reference: string, query: CaptureQuery): AsyncIterable<Uint8Array>;
  /**
   * Streams events until `until` is reached or `signal` fires. The subscription starts on the first read,
   * which throws if the query is invalid.
   */
  events(query: EventQuery): AsyncIterable<Event>;
  stats(): Promise<readonly ContainerStats[]>;
  /** Throws NOT_IN_CLUSTER. */
  pingNodes(): Promise<readonly NodePing[]>;
  /**
   * The `cluster*` methods query every node, or just this host if it is standalone. They can throw
   * NOT_A_MANAGER or NO_QUORUM.
   */
  clusterDoctor(): Promise<readonly NodeList<Finding>[]>;
  clusterBundle(): Promise<readonly NodeList<BundlePart>[]>;
  clusterEngines(): Promise<readonly NodeList<Engine>[]>;
  clusterCapacity(): Promise<readonly NodeList<Capacity>[]>;
  clusterStats(): Promise<readonly NodeList<ContainerStats>[]>;
  clusterContainers(
    filters: Filters,
    options: { readonly all: boolean },
  ): Promise<readonly NodeList<ContainerSummary>[]>;
}

/** Host and container inspection, health checks and maintenance. */
export interface HostOperations {
  version(): Version;
  info(): Info;
  capacity(): Promise<Capacity>;

  /** Lists running containers, newest first. `all` includes those that are not running. */
  containers(filters: Filters, options: { readonly all: boolean }): readonly ContainerSummary[];
  container(reference: string): Promise<Container>;
  /**
   * Resolves when the container exits, or immediately if it is not running. With `start`, starts the
   * container first and waits for that run only.
   */
  waitContainer(
    reference: string,
    options: { readonly start: boolean; readonly signal: AbortSignal },
  ): Promise<WaitResult>;
  /**
   * Streams stdout and stderr as complete lines in the CRI log format, `TIME stdout|stderr F|P TEXT`. P marks
   * a partial line and F its final part. Throws before the first chunk if the container does not exist.
   */
  logs(reference: string, query: LogQuery): AsyncIterable<Uint8Array>;
  /**
   * Returns the console address for attaching to a container. If the container has never started, prepares it
   * first so that the client misses no output. Throws CONTAINER_NOT_RUNNING if it has exited or is waiting to
   * restart.
   */
  attachContainer(reference: string): Promise<ContainerConsole>;
  /** Throws CONTAINER_NOT_RUNNING. */
  containerProcesses(reference: string): Promise<readonly ContainerProcess[]>;

  drift(): Promise<readonly DriftItem[]>;
  repair(): Promise<RepairReport>;
  doctor(): Promise<readonly Finding[]>;
  plan(request: PlanRequest): Promise<Plan>;
  /** Returns the daemon's metrics in the Prometheus text format. */
  metrics(): Promise<string>;
  /** Streams a consistent snapshot of the store as a single file. */
  backup(signal: AbortSignal): AsyncIterable<Uint8Array>;
}

/** Both operations cover all nodes on a manager, and this host elsewhere. */
export interface DiskOperations {
  diskUsage(): Promise<readonly NodeList<DiskUser>[]>;
  prune(): Promise<readonly NodeList<Pruned>[]>;
}
