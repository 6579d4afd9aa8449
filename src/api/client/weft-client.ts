import type http from "node:http";
import { WeftError } from "../../core/index.ts";
import type {
  AttachInput,
  Attachment,
  Cluster,
  ClusterInitInput,
  ClusterJoin,
  ClusterKeys,
  ClusterMembership,
  ClusterRestore,
  ClusterUpdate,
  Created,
  Detach,
  DriftItem,
  Engine,
  EngineAdd,
  EngineChanges,
  Event,
  ExecCall,
  ExecCreateInput,
  Filters,
  Finding,
  Info,
  JoinToken,
  Network,
  NetworkConnect,
  NetworkCreateInput,
  NetworkDisconnectInput,
  Node,
  NodeRole,
  NodeUpdate,
  Plan,
  PlanRequest,
  PruneReport,
  RepairReport,
  Sandbox,
  SandboxCreateInput,
  SandboxEndpoint,
  SandboxProcess,
  SandboxSummary,
  Service,
  ServiceSpecInput,
  StackChange,
  StackSpecInput,
  Task,
  TaskOutput,
  Version,
  WaitResult,
} from "../schema/index.ts";
import { type ApiRequest, Connection } from "./connection.ts";
import { type LogLine, linesOf, logLinesOf } from "./lines.ts";

/** Options for stopping a command. */
export interface StopOptions {
  /** Seconds until SIGKILL; the sandbox's own stop timeout when not given. */
  readonly timeout?: number | undefined;
}

/** Options of {@link WeftClient}. */
export interface ClientOptions {
  /** Path of the daemon's Unix socket. The default of `weft up` is /run/weft/weft.sock. */
  readonly socketPath: string;
  /** Keep connections open for later GET requests. Off by default, because a command sends one request and ends. */
  readonly keepAlive?: boolean;
  /** Aborts all running requests. The daemon still completes the changes that it has begun. */
  readonly signal?: AbortSignal;
}

/** Selects lines of a sandbox's output. */
export interface ClientLogQuery {
  /** Number of lines from the end; all lines when not given. */
  readonly tail?: number | undefined;
  /** Only lines from this time on: RFC 3339, seconds since 1970, or a duration before now, such as 10m. */
  readonly since?: string | undefined;
  /** Only lines from before this time, in the same formats. */
  readonly until?: string | undefined;
  /** Continue with new lines until the command has ended. */
  readonly follow?: boolean;
  readonly signal?: AbortSignal;
}

/** Selects events. */
export interface ClientEventQuery {
  /**
   * Only events after this one: an event's id, or a time as in {@link ClientLogQuery}. Only new events when not given.
   */
  readonly since?: string | undefined;
  /** The time at which the stream ends. */
  readonly until?: string | undefined;
  readonly filters?: Filters;
  readonly signal?: AbortSignal;
}

/**
 * A client of the host's daemon over its Unix socket. It has a method for each operation of HostService.
 *
 * When the daemon refuses a request, the method throws the daemon's WeftError. Every method also throws:
 * - DAEMON_UNREACHABLE or DAEMON_FORBIDDEN when it could not send the request.
 * - ANSWER_LOST when it sent the request but got no answer. The daemon may have carried out the request.
 * - ABORTED when a signal fired.
 */
export class WeftClient {
  readonly #connection: Connection;
  readonly #signal: AbortSignal | undefined;

  constructor({ socketPath, keepAlive = false, signal }: ClientOptions) {
    this.#connection = new Connection({ socketPath }, keepAlive);
    this.#signal = signal;
  }

  /** Closes the kept connections. Only needed with `keepAlive`. */
  close(): void {
    this.#connection.close();
  }

  /** Resolves when the daemon answers. */
  async ping(): Promise<void> {
    await this.#text(get("/v1/_ping"));
  }

  version(): Promise<Version> {
    return this.#json(get("/v1/version"));
  }

  info(): Promise<Info> {
    return this.#json(get("/v1/info"));
  }

  createNetwork(request: NetworkCreateInput): Promise<Created> {
    return this.change("POST", "/v1/networks", request);
  }

  /** Returns the networks in the order of their creation, without their containers. */
  networks(filters: Filters = {}): Promise<readonly Network[]> {
    return this.#json(get(withQuery("/v1/networks", { filters })));
  }

  network(reference: string, { verbose = false }: { readonly verbose?: boolean } = {}): Promise<Network> {
    return this.#json(get(withQuery(networkPath(reference), { verbose })));
  }

  /** With `force`, an overlay network is removed also if a node that does not answer may use it. */
  removeNetwork(reference: string, { force = false } = {}): Promise<void> {
    return this.change("DELETE", withQuery(networkPath(reference), { force }));
  }

  /** Removes the networks that no sandbox uses. */
  pruneNetworks(filters: Filters = {}): Promise<PruneReport> {
    return this.change("POST", withQuery("/v1/networks/prune", { filters }));
  }

  connect(network: string, request: NetworkConnect): Promise<void> {
    return this.change("POST", `${networkPath(network)}/connect`, request);
  }

  disconnect(network: string, request: NetworkDisconnectInput): Promise<void> {
    return this.change("POST", `${networkPath(network)}/disconnect`, request);
  }

  /** Creates a sandbox with its networks. With `start`, the command runs in the background when this resolves. */
  createSandbox(
    request: SandboxCreateInput,
    { start = false }: { readonly start?: boolean } = {},
  ): Promise<Created> {
    return this.change("POST", withQuery("/v1/sandboxes", { start }), request);
  }

  /** Returns the running sandboxes, newest first. With `all`, returns the others too. */
  sandboxes(
    filters: Filters = {},
    { all = false }: { readonly all?: boolean } = {},
  ): Promise<readonly SandboxSummary[]> {
    return this.#json(get(withQuery("/v1/sandboxes", { all, filters })));
  }

  sandbox(reference: string): Promise<Sandbox> {
    return this.#json(get(sandboxPath(reference)));
  }

  removeSandbox(reference: string, { force = false }: { readonly force?: boolean } = {}): Promise<void> {
    return this.change("DELETE", withQuery(sandboxPath(reference), { force }));
  }

  startSandbox(reference: string): Promise<void> {
    return this.change("POST", `${sandboxPath(reference)}/start`);
  }

  stopSandbox(reference: string, { timeout }: StopOptions = {}): Promise<void> {
    return this.change("POST", withQuery(`${sandboxPath(reference)}/stop`, { timeout }));
  }

  /** Sends `signal` to the command; SIGKILL when not given. */
  killSandbox(reference: string, { signal }: { readonly signal?: string } = {}): Promise<void> {
    return this.change("POST", withQuery(`${sandboxPath(reference)}/kill`, { signal }));
  }

  restartSandbox(reference: string, { timeout }: StopOptions = {}): Promise<void> {
    return this.change("POST", withQuery(`${sandboxPath(reference)}/restart`, { timeout }));
  }

  /**
   * Resolves when the sandbox's command has ended, or at once when it is not running. With `start`, first starts the
   * command and then waits for the end of this run only.
   */
  waitSandbox(
    reference: string,
    { start = false, signal }: { readonly start?: boolean; readonly signal?: AbortSignal } = {},
  ): Promise<WaitResult> {
    const path = withQuery(`${sandboxPath(reference)}/wait`, { start });
    return this.#json({ Method: "POST", Path: path }, signal);
  }

  /** Yields the output of the sandbox's command line by line. */
  async *logs(
    reference: string,
    { tail, since, until, follow = false, signal }: ClientLogQuery = {},
  ): AsyncGenerator<LogLine> {
    const path = withQuery(`${sandboxPath(reference)}/logs`, { tail, since, until, follow });
    yield* logLinesOf(this.#chunks(get(path), signal));
  }

  /** Returns where to connect to a sandbox's command. Prepares a command that was never started for its start. */
  attachSandbox(reference: string): Promise<Attachment> {
    return this.#json({ Method: "POST", Path: `${sandboxPath(reference)}/attach` });
  }

  /** Returns how to start an additional program in a sandbox. */
  execSandbox(reference: string, request: ExecCreateInput): Promise<ExecCall> {
    return this.#json({ Method: "POST", Path: `${sandboxPath(reference)}/exec`, Body: request });
  }

  sandboxProcesses(reference: string): Promise<readonly SandboxProcess[]> {
    return this.#json(get(`${sandboxPath(reference)}/processes`));
  }

  /** Creates a cluster with this host as its first manager. */
  initCluster(request: ClusterInitInput = {}): Promise<ClusterMembership> {
    return this.change("POST", "/v1/cluster/init", request);
  }

  joinCluster(request: ClusterJoin): Promise<ClusterMembership> {
    return this.change("POST", "/v1/cluster/join", request);
  }

  /** With `force`, leaves also if sandboxes use the cluster's networks, as the last manager, or if no manager answers. */
  leaveCluster({ force = false }: { readonly force?: boolean } = {}): Promise<void> {
    return this.change("POST", withQuery("/v1/cluster/leave", { force }));
  }

  cluster(): Promise<Cluster> {
    return this.#json(get("/v1/cluster"));
  }

  updateCluster(request: ClusterUpdate): Promise<void> {
    return this.change("POST", "/v1/cluster/update", request);
  }

  /** Returns what a host needs to join with this role. With `rotate`, first replaces the token; the old one is refused. */
  joinToken(role: NodeRole, { rotate = false }: { readonly rotate?: boolean } = {}): Promise<JoinToken> {
    return this.change("POST", withQuery("/v1/cluster/join-token", { role, rotate }));
  }

  /** Describes the keys by which the nodes encrypt what they send to each other. */
  clusterKeys(): Promise<ClusterKeys> {
    return this.#json(get("/v1/cluster/keys"));
  }

  /** Begins to replace the keys. */
  rotateClusterKeys(): Promise<void> {
    return this.change("POST", "/v1/cluster/keys/rotate");
  }

  /** Begins to replace the CA, the certificates of all nodes, and the join tokens. */
  rotateClusterCa(): Promise<void> {
    return this.change("POST", "/v1/cluster/ca/rotate");
  }

  /** Returns the nodes in the order in which they joined. */
  nodes(filters: Filters = {}): Promise<readonly Node[]> {
    return this.#json(get(withQuery("/v1/nodes", { filters })));
  }

  /** `reference` may also be `self`, for the node of the daemon. */
  node(reference: string): Promise<Node> {
    return this.#json(get(nodePath(reference)));
  }

  updateNode(reference: string, request: NodeUpdate): Promise<void> {
    return this.change("POST", `${nodePath(reference)}/update`, request);
  }

  /** With `force`, removes also a node that is ready. */
  removeNode(reference: string, { force = false }: { readonly force?: boolean } = {}): Promise<void> {
    return this.change("DELETE", withQuery(nodePath(reference), { force }));
  }

  /** Yields a file with all records and secrets of the cluster. */
  async *backupCluster(signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    yield* this.#chunks(get("/v1/cluster/backup"), signal);
  }

  /** Makes this host the only manager of the cluster in a backup. */
  restoreCluster(request: ClusterRestore): Promise<ClusterMembership> {
    return this.change("POST", "/v1/cluster/restore", request);
  }

  /** Creates a service. Its tasks start soon after. */
  createService(spec: ServiceSpecInput): Promise<Created> {
    return this.change("POST", "/v1/services", spec);
  }

  services(filters: Filters = {}): Promise<readonly Service[]> {
    return this.#json(get(withQuery("/v1/services", { filters })));
  }

  service(reference: string): Promise<Service> {
    return this.#json(get(servicePath(reference)));
  }

  /** Returns a service's tasks by their slots, and in each slot the newest first. */
  tasks(service: string): Promise<readonly Task[]> {
    return this.#json(get(`${servicePath(service)}/tasks`));
  }

  /** Replaces a service's configuration. `version` is the service's version that `spec` is based on. */
  updateService(reference: string, spec: ServiceSpecInput, version: number): Promise<void> {
    return this.change("POST", withQuery(`${servicePath(reference)}/update`, { version }), spec);
  }

  /** Yields the output of a service's tasks on all nodes. `tail` counts for each task. */
  async *serviceLogs(
    reference: string,
    { tail, since, follow = false, signal }: Omit<ClientLogQuery, "until"> = {},
  ): AsyncGenerator<TaskOutput> {
    const path = withQuery(`${servicePath(reference)}/logs`, { tail, since, follow });
    for await (const line of linesOf(this.#chunks(get(path), signal))) yield parse(line);
  }

  /** Gives a service its former configuration. */
  rollBackService(reference: string): Promise<void> {
    return this.change("POST", `${servicePath(reference)}/rollback`);
  }

  removeService(reference: string): Promise<void> {
    return this.change("DELETE", servicePath(reference));
  }

  /** Creates or changes all networks and services of a stack, or none. They get the label `weft.stack`. */
  deployStack(name: string, spec: StackSpecInput): Promise<readonly StackChange[]> {
    return this.change("POST", `/v1/stacks/${segment(name)}`, spec);
  }

  /** Removes a stack. Resolves when its tasks have ended and its networks are gone. */
  removeStack(name: string): Promise<readonly StackChange[]> {
    return this.change("DELETE", `/v1/stacks/${segment(name)}`);
  }

  /** Returns the container engines whose containers can use weft's networks. */
  engines(): Promise<readonly Engine[]> {
    return this.#json(get("/v1/engines"));
  }

  /** Lets a container engine use weft's networks. */
  addEngine(engine: EngineAdd): Promise<EngineChanges> {
    return this.change("POST", "/v1/engines", engine);
  }

  removeEngine(name: string): Promise<EngineChanges> {
    return this.change("DELETE", `/v1/engines/${encodeURIComponent(name)}`);
  }

  /** Connects a container of an engine to a network. Creates its sandbox first if it has none. */
  attachContainer(request: AttachInput): Promise<SandboxEndpoint> {
    return this.change("POST", "/v1/attachments", request);
  }

  /** Disconnects a container of an engine. Removes its sandbox with its last network. */
  detachContainer(request: Detach): Promise<void> {
    return this.change("POST", "/v1/attachments/detach", request);
  }

  drift(): Promise<readonly DriftItem[]> {
    return this.#json(get("/v1/drift"));
  }

  repair(): Promise<RepairReport> {
    return this.change("POST", "/v1/repair");
  }

  doctor(): Promise<readonly Finding[]> {
    return this.#json(get("/v1/doctor"));
  }

  /** Returns what `request` would change in the kernel, without applying it. {@link PlanningClient} makes such requests. */
  plan(request: PlanRequest): Promise<Plan> {
    return this.#json({ Method: "POST", Path: "/v1/plan", Body: request });
  }

  /**
   * Yields events as they happen, until `until` or `signal`. Throws ANSWER_LOST when the daemon goes away. A new call
   * with the last event's Id as `since` continues without gaps or repeated events.
   */
  async *events({ since, until, filters = {}, signal }: ClientEventQuery = {}): AsyncGenerator<Event> {
    const path = withQuery("/v1/events", { since, until, filters });
    for await (const line of linesOf(this.#chunks(get(path), signal))) yield parse(line);
  }

  /** Returns the daemon's metrics in Prometheus' text format. */
  metrics(): Promise<string> {
    return this.#text(get("/metrics"));
  }

  /** Yields a consistent copy of the store as the content of one file. */
  async *backup(signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    yield* this.#chunks(get("/v1/store/backup"), signal);
  }

  /** Sends a request that changes something. {@link PlanningClient} sends it to be planned instead. */
  protected change<T>(method: PlanRequest["Method"], path: string, body?: unknown): Promise<T> {
    return this.#json({ Method: method, Path: path, ...(body !== undefined && { Body: body }) });
  }

  async #json<T>(request: ApiRequest, signal?: AbortSignal): Promise<T> {
    return parse(await this.#text(request, signal));
  }

  async #text(request: ApiRequest, own?: AbortSignal): Promise<string> {
    const signal = this.#either(own);
    return this.#connection.text(await this.#connection.send(request, signal), signal);
  }

  async *#chunks(request: ApiRequest, own?: AbortSignal): AsyncGenerator<Uint8Array> {
    const signal = this.#either(own);
    const answer: http.IncomingMessage = await this.#connection.send(request, signal);
    yield* this.#connection.chunks(answer, signal);
  }

  #either(own: AbortSignal | undefined): AbortSignal | undefined {
    if (own === undefined) return this.#signal;
    return this.#signal === undefined ? own : AbortSignal.any([own, this.#signal]);
  }
}

function get(path: string): ApiRequest {
  return { Method: "GET", Path: path };
}

/** Returns `/v1/networks/NAME`. Throws INVALID_NAME for a name that cannot be part of a path. */
function networkPath(reference: string): string {
  return `/v1/networks/${segment(reference)}`;
}

/** Returns `/v1/sandboxes/NAME`. Throws INVALID_NAME for a name that cannot be part of a path. */
function sandboxPath(reference: string): string {
  return `/v1/sandboxes/${segment(reference)}`;
}

/** Returns `/v1/nodes/NAME`. Throws INVALID_NAME for a name that cannot be part of a path. */
function nodePath(reference: string): string {
  return `/v1/nodes/${segment(reference)}`;
}

/** Returns `/v1/services/NAME`. Throws INVALID_NAME for a name that cannot be part of a path. */
function servicePath(reference: string): string {
  return `/v1/services/${segment(reference)}`;
}

/** Appends a query to `path`. Leaves out undefined and false values and empty filters. */
function withQuery(
  path: string,
  parameters: Readonly<Record<string, string | number | boolean | Filters | undefined>>,
): string {
  const query: string[] = [];
  for (const [key, value] of Object.entries(parameters)) {
    if (value === undefined || value === false) continue;
    if (typeof value !== "object") query.push(`${key}=${encodeURIComponent(value)}`);
    else if (Object.keys(value).length > 0) query.push(`${key}=${encodeURIComponent(JSON.stringify(value))}`);
  }
  return query.length === 0 ? path : `${path}?${query.join("&")}`;
}

/** Escapes a path segment. Refuses empty and dotted segments, which URL parsers drop even if escaped (WHATWG URL). */
function segment(reference: string): string {
  if (reference === "" || reference === "." || reference === "..")
    throw new WeftError(
      "INVALID_NAME",
      `invalid reference ${JSON.stringify(reference)}: it should be a name, an id, or the beginning of an id`,
    );
  return encodeURIComponent(reference);
}

/** Parses an answer as `T`, the type of the daemon's schema. An empty answer is undefined. */
function parse<T>(text: string): T {
  try {
    return (text === "" ? undefined : JSON.parse(text)) as T; // the daemon checks its answers by the schema
  } catch (cause) {
    throw new WeftError("BAD_ANSWER", "the daemon's answer is not valid JSON", { cause });
  }
}
