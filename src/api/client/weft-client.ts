// Generated from src/api/http/routes by `npm run openapi`. Do not edit.
import type { z } from "zod";
import type * as api from "../schema/index.ts";
import { BaseClient } from "./base-client.ts";
import type { Channel } from "./channel.ts";

/**
 * A client of the host's daemon over its Unix socket. It has a method for each route. A method takes the name or id in the
 * path, then the body, then the query, as far as the route has them.
 *
 * When the daemon refuses a request, the method throws the daemon's WeftError. Every method also throws:
 * - DAEMON_UNREACHABLE or DAEMON_FORBIDDEN when it could not send the request.
 * - RESPONSE_LOST when it sent the request but got no whole answer. The daemon may have carried out the request.
 * - ABORTED when the client's signal fired.
 */
export class WeftClient extends BaseClient {
  /** Answers OK. */
  readonly ping = (): Promise<string> => this.text("GET", "/v1/_ping");
  /** Returns the versions of the daemon and its host. */
  readonly version = (): Promise<api.Version> => this.json("GET", "/v1/version");
  /** Returns key figures of the daemon and its host. */
  readonly info = (): Promise<api.Info> => this.json("GET", "/v1/info");
  /** Lists the differences between the host and the state that weft wants. */
  readonly drift = (): Promise<readonly api.DriftItem[]> => this.json("GET", "/v1/drift");
  /** Repairs the differences between the host and the state that weft wants. */
  readonly repair = (): Promise<api.RepairReport> => this.json("POST", "/v1/repair");
  /** Checks what this kernel and host offer, and says what is missing and what to do about it. */
  readonly doctor = (): Promise<readonly api.Finding[]> => this.json("GET", "/v1/doctor");
  /** Returns what a request would change in the kernel, without changing anything. */
  readonly plan = (body: z.input<typeof api.PlanRequest>): Promise<api.Plan> =>
    this.json("POST", "/v1/plan", { body });
  /** Streams events as they happen, on a manager those of the whole cluster. To resume, pass the last event's Id as `since`. */
  readonly events = (query?: {
    /** Returns the events after this time, or after the event with this Id. A time is RFC 3339, seconds since 1970, or a duration before now, such as 10m. Default: only new events. */
    readonly since?: string | undefined;
    /** The time at which the stream ends. */
    readonly until?: string | undefined;
    readonly filters?: api.Filters | undefined;
  }): AsyncGenerator<api.Event> => this.lines("GET", "/v1/events", { query });
  /** Returns a consistent copy of the store. */
  readonly backup = (): AsyncGenerator<Uint8Array> => this.bytes("GET", "/v1/store/backup");
  /** Returns metrics in Prometheus' text format. */
  readonly metrics = (): Promise<string> => this.text("GET", "/metrics");
  /** Sends a real probe, and returns its hops and why it got no answer. */
  readonly trace = (body: z.input<typeof api.TraceRequest>): Promise<api.Trace> =>
    this.json("POST", "/v1/trace", { body });
  /** Streams a sandbox's packets as a pcapng file, until the sandbox ends. */
  readonly capture = (
    container: string,
    query?: {
      /** Only the packets from and to this port. */
      readonly port?: number | undefined;
    },
  ): AsyncGenerator<Uint8Array> =>
    this.bytes("GET", "/v1/containers/{container}/capture", { reference: container, query });
  /** Lists the counters of this host's running containers. */
  readonly stats = (): Promise<readonly api.ContainerStats[]> => this.json("GET", "/v1/stats");
  /** Lets the nodes probe each other now. A worker lists only its own probes. */
  readonly pingNodes = (): Promise<readonly api.NodePing[]> => this.json("POST", "/v1/cluster/ping");
  /** Checks every node. */
  readonly clusterDoctor = (): Promise<readonly api.NodeFindings[]> => this.json("GET", "/v1/cluster/doctor");
  /** Lists the engines of every node. */
  readonly clusterEngines = (): Promise<readonly api.NodeEngines[]> =>
    this.json("GET", "/v1/cluster/engines");
  /** Lists the sandboxes of every node. */
  readonly clusterContainers = (query?: {
    /** Lists stopped sandboxes too. */
    readonly all?: boolean | undefined;
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.NodeContainers[]> => this.json("GET", "/v1/cluster/containers", { query });
  /** Lists the counters of the running containers of every node. */
  readonly clusterStats = (): Promise<readonly api.NodeStats[]> => this.json("GET", "/v1/cluster/stats");
  /** Creates a network. */
  readonly createNetwork = (body: z.input<typeof api.NetworkCreate>): Promise<api.Created> =>
    this.json("POST", "/v1/networks", { body });
  /** Lists networks in the order of their creation, without their containers. */
  readonly networks = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Network[]> => this.json("GET", "/v1/networks", { query });
  /** Removes the networks that no sandbox uses. */
  readonly pruneNetworks = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<api.PruneReport> => this.json("POST", "/v1/networks/prune", { query });
  /** Describes a network. */
  readonly network = (
    network: string,
    query?: {
      /** Also return the network's interface and the number of addresses in use. */
      readonly verbose?: boolean | undefined;
    },
  ): Promise<api.Network> => this.json("GET", "/v1/networks/{network}", { reference: network, query });
  /** Removes a network that no sandbox uses. */
  readonly removeNetwork = (
    network: string,
    query?: {
      /** Remove an overlay network also if a node that does not answer may use it. */
      readonly force?: boolean | undefined;
    },
  ): Promise<void> => this.json("DELETE", "/v1/networks/{network}", { reference: network, query });
  /** Connects a sandbox to a network. */
  readonly connect = (network: string, body: z.input<typeof api.NetworkConnect>): Promise<void> =>
    this.json("POST", "/v1/networks/{network}/connect", { reference: network, body });
  /** Disconnects a sandbox from a network. */
  readonly disconnect = (network: string, body: z.input<typeof api.NetworkDisconnect>): Promise<void> =>
    this.json("POST", "/v1/networks/{network}/disconnect", { reference: network, body });
  /** Gives the programs of this host the names and VIPs of a network. */
  readonly exposeNetwork = (network: string): Promise<api.Exposure> =>
    this.json("POST", "/v1/networks/{network}/expose", { reference: network });
  /** Takes the names and VIPs of a network from the programs of this host. */
  readonly unexposeNetwork = (network: string): Promise<void> =>
    this.json("POST", "/v1/networks/{network}/unexpose", { reference: network });
  /** Creates or replaces policies. Answers when every node that answers enforces them. */
  readonly applyPolicies = (body: z.input<typeof api.PolicyApply>): Promise<api.PolicyReport> =>
    this.json("POST", "/v1/policies", { body });
  /** Lists the policies of this host's networks and of the cluster's. */
  readonly policies = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.PolicyInfo[]> => this.json("GET", "/v1/policies", { query });
  /** Describes a policy. */
  readonly policy = (policy: string): Promise<api.PolicyInfo> =>
    this.json("GET", "/v1/policies/{policy}", { reference: policy });
  /** Removes some policies together, unless a test of another policy would fail. */
  readonly removePolicies = (body: z.input<typeof api.PolicyRemove>): Promise<api.PolicyReport> =>
    this.json("POST", "/v1/policy-removals", { body });
  /** Returns who may reach whom on a network. */
  readonly policyMatrix = (network: string): Promise<api.PolicyMatrix> =>
    this.json("GET", "/v1/networks/{network}/matrix", { reference: network });
  /** Returns the open connections, and what policies have refused in the last 10 minutes. A manager returns those of all nodes. */
  readonly flows = (query?: {
    /** Go on with what is new, about each second. */
    readonly follow?: boolean | undefined;
    /** Only what is denied, or what an audited policy would deny. */
    readonly denied?: boolean | undefined;
    /** Only the flows with an end on this network. */
    readonly network?: string | undefined;
    /** The client: a container, a service, a node, an address or a subnet. */
    readonly from?: string | undefined;
    /** The server, in the same forms, or a name such as *.example.org. */
    readonly to?: string | undefined;
    /** A port or a range, perhaps with /tcp, /udp or /sctp. */
    readonly port?: string | undefined;
  }): AsyncGenerator<api.FlowReport> => this.lines("GET", "/v1/flows", { query });
  /** Creates a sandbox and connects it to its networks. */
  readonly createContainer = (
    body: z.input<typeof api.ContainerCreate>,
    query?: {
      /** Also start the command, in the background. */
      readonly start?: boolean | undefined;
    },
  ): Promise<api.Created> => this.json("POST", "/v1/containers", { body, query });
  /** Lists sandboxes, newest first. */
  readonly containers = (query?: {
    /** Also list sandboxes that are not running. */
    readonly all?: boolean | undefined;
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.ContainerSummary[]> => this.json("GET", "/v1/containers", { query });
  /** Describes a sandbox. */
  readonly container = (container: string): Promise<api.Container> =>
    this.json("GET", "/v1/containers/{container}", { reference: container });
  /** Removes a sandbox. */
  readonly removeContainer = (
    container: string,
    query?: {
      /** Kill the command first if it is running. */
      readonly force?: boolean | undefined;
    },
  ): Promise<void> => this.json("DELETE", "/v1/containers/{container}", { reference: container, query });
  /** Starts a sandbox's command, in the background. */
  readonly startContainer = (container: string): Promise<void> =>
    this.json("POST", "/v1/containers/{container}/start", { reference: container });
  /** Stops a sandbox's command: sends its stop signal, and SIGKILL after the timeout. */
  readonly stopContainer = (
    container: string,
    query?: {
      /** Seconds until SIGKILL. Default: the sandbox's StopTimeout. */
      readonly timeout?: number | undefined;
    },
  ): Promise<void> => this.json("POST", "/v1/containers/{container}/stop", { reference: container, query });
  /** Sends a signal to a sandbox's command. */
  readonly killContainer = (
    container: string,
    query?: {
      /** The signal's name or number. */
      readonly signal?: string | undefined;
    },
  ): Promise<void> => this.json("POST", "/v1/containers/{container}/kill", { reference: container, query });
  /** Stops a sandbox's command and starts it again. */
  readonly restartContainer = (
    container: string,
    query?: {
      /** Seconds until SIGKILL. Default: the sandbox's StopTimeout. */
      readonly timeout?: number | undefined;
    },
  ): Promise<void> =>
    this.json("POST", "/v1/containers/{container}/restart", { reference: container, query });
  /** Waits until a sandbox's command has ended. Answers at once if it is not running. */
  readonly waitContainer = (
    container: string,
    query?: {
      /** Start the command first, and wait only for the end of this run. */
      readonly start?: boolean | undefined;
    },
  ): Promise<api.WaitResult> =>
    this.json("POST", "/v1/containers/{container}/wait", { reference: container, query });
  /** Returns where a client on this host can connect to a sandbox's command. */
  readonly attachContainer = (container: string): Promise<api.ContainerConsole> =>
    this.json("POST", "/v1/containers/{container}/attach", { reference: container });
  /** Lists the processes in a sandbox. */
  readonly containerProcesses = (container: string): Promise<readonly api.ContainerProcess[]> =>
    this.json("GET", "/v1/containers/{container}/processes", { reference: container });
  /** Returns the output of a sandbox's command as lines in the CRI's log format: `TIME stdout|stderr F|P TEXT`. P marks a piece of an output line, F the last piece. */
  readonly logs = (
    container: string,
    query?: {
      /** The number of lines from the end, or `all`. Default: all. */
      readonly tail?: number | "all" | undefined;
      /** RFC 3339, seconds since 1970, or a duration before now, such as 10m. */
      readonly since?: string | undefined;
      /** RFC 3339, seconds since 1970, or a duration before now, such as 10m. */
      readonly until?: string | undefined;
      /** Continue with new output until the command has ended. */
      readonly follow?: boolean | undefined;
    },
  ): AsyncGenerator<Uint8Array> =>
    this.bytes("GET", "/v1/containers/{container}/logs", { reference: container, query });
  /** Lists the images, newest first. */
  readonly images = (query?: { readonly filters?: api.Filters | undefined }): Promise<readonly api.Image[]> =>
    this.json("GET", "/v1/images", { query });
  /** Describes an image. */
  readonly image = (image: string): Promise<api.Image> =>
    this.json("GET", "/v1/images/{image}", { reference: image });
  /** Fetches an image from its registry. The pull ends if the client disconnects. */
  readonly pullImage = (body: z.input<typeof api.ImagePull>): AsyncGenerator<api.PullProgress> =>
    this.lines("POST", "/v1/images/pull", { body });
  /** Makes an image of a tar archive with a root directory. */
  readonly importImage = (body: z.input<typeof api.ImageImport>): Promise<api.Image> =>
    this.json("POST", "/v1/images/import", { body });
  /** Reads the images in an archive. */
  readonly loadImages = (body: z.input<typeof api.ImageLoad>): Promise<readonly api.Image[]> =>
    this.json("POST", "/v1/images/load", { body });
  /** Gives an image a further name. Another image loses this name. */
  readonly tagImage = (
    image: string,
    query: {
      /** The new name. */
      readonly name: string;
    },
  ): Promise<void> => this.json("POST", "/v1/images/{image}/tag", { reference: image, query });
  /** Removes an image's name, and with its last name the image. */
  readonly removeImage = (
    image: string,
    query?: {
      /** Remove all names of an image that is given by its id, and also a name that a sandbox uses. */
      readonly force?: boolean | undefined;
    },
  ): Promise<api.ImageRemoval> => this.json("DELETE", "/v1/images/{image}", { reference: image, query });
  /** Removes the images that have no tag and no sandbox. */
  readonly pruneImages = (query?: {
    /** Also remove images with a tag. */
    readonly all?: boolean | undefined;
  }): Promise<api.ImageRemoval> => this.json("POST", "/v1/images/prune", { query });
  /** Asks a registry whether it accepts a login. The daemon does not keep the login. */
  readonly checkAuth = (body: z.input<typeof api.AuthConfig>): Promise<void> =>
    this.json("POST", "/v1/auth", { body });
  /** Creates a volume, unless the host has it with the same options. */
  readonly createVolume = (body: z.input<typeof api.VolumeCreate>): Promise<api.Volume> =>
    this.json("POST", "/v1/volumes", { body });
  /** Lists the volumes. */
  readonly volumes = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Volume[]> => this.json("GET", "/v1/volumes", { query });
  /** Describes a volume. */
  readonly volume = (volume: string): Promise<api.Volume> =>
    this.json("GET", "/v1/volumes/{volume}", { reference: volume });
  /** Removes a volume with its files. The files of a volume with options stay where they are. */
  readonly removeVolume = (volume: string): Promise<void> =>
    this.json("DELETE", "/v1/volumes/{volume}", { reference: volume });
  /** Removes the volumes that no sandbox has. */
  readonly pruneVolumes = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<api.VolumeRemoval> => this.json("POST", "/v1/volumes/prune", { query });
  /** Lists the volumes of every node, including those of Docker and Podman. */
  readonly clusterVolumes = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.NodeVolumes[]> => this.json("GET", "/v1/cluster/volumes", { query });
  /** Lets the tasks that are bound to a volume run on other nodes. Moves and deletes no data. */
  readonly releaseVolume = (
    volume: string,
    query?: {
      /** Required if the volume is bound on several nodes. */
      readonly node?: string | undefined;
      /** The hostname of the node whose copy the tasks use from now on. */
      readonly to?: string | undefined;
    },
  ): Promise<api.VolumeRelease> =>
    this.json("POST", "/v1/cluster/volumes/{volume}/release", { reference: volume, query });
  /** Creates a cluster with this host as its first manager. */
  readonly initCluster = (body: z.input<typeof api.ClusterInit>): Promise<api.ClusterMembership> =>
    this.json("POST", "/v1/cluster/init", { body });
  /** Joins a cluster. */
  readonly joinCluster = (body: z.input<typeof api.ClusterJoin>): Promise<api.ClusterMembership> =>
    this.json("POST", "/v1/cluster/join", { body });
  /** Leaves the cluster. */
  readonly leaveCluster = (query?: {
    /** Leave also if sandboxes use its networks, as its last manager, or if no manager answers. */
    readonly force?: boolean | undefined;
  }): Promise<void> => this.json("POST", "/v1/cluster/leave", { query });
  /** Describes the cluster. */
  readonly cluster = (): Promise<api.Cluster> => this.json("GET", "/v1/cluster");
  /** Changes settings of the cluster. */
  readonly updateCluster = (body: z.input<typeof api.ClusterUpdate>): Promise<void> =>
    this.json("POST", "/v1/cluster/update", { body });
  /** Returns the token by which hosts join the cluster. */
  readonly joinToken = (query: {
    readonly role: api.NodeRole;
    /** First replace the role's reusable token and revoke its single-use tokens. */
    readonly rotate?: boolean | undefined;
    /** Issue a single-use token that expires after this many seconds. */
    readonly ttl?: number | undefined;
  }): Promise<api.JoinToken> => this.json("POST", "/v1/cluster/join-token", { query });
  /** Describes the keys by which the nodes encrypt what they send to each other. */
  readonly clusterKeys = (): Promise<api.ClusterKeys> => this.json("GET", "/v1/cluster/keys");
  /** Begins to replace the keys. The nodes understand each other all the while. */
  readonly rotateClusterKeys = (): Promise<void> => this.json("POST", "/v1/cluster/keys/rotate");
  /** Begins to replace the CA, the certificates of all nodes, and the join tokens. */
  readonly rotateClusterCa = (): Promise<void> => this.json("POST", "/v1/cluster/ca/rotate");
  /** Returns a file with all records and secrets of the cluster. */
  readonly backupCluster = (): AsyncGenerator<Uint8Array> => this.bytes("GET", "/v1/cluster/backup");
  /** Makes this host the only manager of the cluster in a backup. */
  readonly restoreCluster = (body: z.input<typeof api.ClusterRestore>): Promise<api.ClusterMembership> =>
    this.json("POST", "/v1/cluster/restore", { body });
  /** Lists the cluster's nodes in the order in which they joined. */
  readonly nodes = (query?: { readonly filters?: api.Filters | undefined }): Promise<readonly api.Node[]> =>
    this.json("GET", "/v1/nodes", { query });
  /** Describes a node. `self` is the node that answers. */
  readonly node = (node: string): Promise<api.Node> =>
    this.json("GET", "/v1/nodes/{node}", { reference: node });
  /** Changes a node's availability and labels. */
  readonly updateNode = (node: string, body: z.input<typeof api.NodeUpdate>): Promise<void> =>
    this.json("POST", "/v1/nodes/{node}/update", { reference: node, body });
  /** Removes a node from the cluster. */
  readonly removeNode = (
    node: string,
    query?: {
      /** Remove the node also if it is not down. */
      readonly force?: boolean | undefined;
    },
  ): Promise<void> => this.json("DELETE", "/v1/nodes/{node}", { reference: node, query });
  /** Creates a secret. */
  readonly createSecret = (body: z.input<typeof api.SecretCreate>): Promise<api.Created> =>
    this.json("POST", "/v1/secrets", { body });
  /** Lists the latest version of each secret. */
  readonly secrets = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Secret[]> => this.json("GET", "/v1/secrets", { query });
  /** Describes a secret. */
  readonly secret = (secret: string): Promise<api.Secret> =>
    this.json("GET", "/v1/secrets/{secret}", { reference: secret });
  /** Removes all versions of a secret that no service has. */
  readonly removeSecret = (secret: string): Promise<void> =>
    this.json("DELETE", "/v1/secrets/{secret}", { reference: secret });
  /** Creates a config. */
  readonly createConfig = (body: z.input<typeof api.SecretCreate>): Promise<api.Created> =>
    this.json("POST", "/v1/configs", { body });
  /** Lists the latest version of each config. */
  readonly configs = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Secret[]> => this.json("GET", "/v1/configs", { query });
  /** Describes a config. */
  readonly config = (config: string): Promise<api.Secret> =>
    this.json("GET", "/v1/configs/{config}", { reference: config });
  /** Removes all versions of a config that no service has. */
  readonly removeConfig = (config: string): Promise<void> =>
    this.json("DELETE", "/v1/configs/{config}", { reference: config });
  /** Creates a service. Its tasks start soon after. */
  readonly createService = (body: z.input<typeof api.ServiceRequest>): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services", { body });
  /** Lists the services. */
  readonly services = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Service[]> => this.json("GET", "/v1/services", { query });
  /** Describes a service. */
  readonly service = (service: string): Promise<api.Service> =>
    this.json("GET", "/v1/services/{service}", { reference: service });
  /** Lists a service's tasks by slot, and in each slot the newest first. Ended tasks are there for a while. */
  readonly tasks = (service: string): Promise<readonly api.Task[]> =>
    this.json("GET", "/v1/services/{service}/tasks", { reference: service });
  /** Lists the tasks of all services, by service and slot. */
  readonly clusterTasks = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Task[]> => this.json("GET", "/v1/tasks", { query });
  /** Returns some services and their tasks, and then each change. Ends when one of the services is removed. */
  readonly serviceProgress = (
    body: z.input<typeof api.ServiceProgressRequest>,
  ): AsyncGenerator<api.ServiceProgress> => this.lines("POST", "/v1/service-progress", { body });
  /** Returns the output of a service's tasks on all nodes, or of one task. */
  readonly serviceLogs = (
    service: string,
    query?: {
      /** The number of lines from the end, or `all`. Default: all. */
      readonly tail?: number | "all" | undefined;
      /** RFC 3339, seconds since 1970, or a duration before now, such as 10m. */
      readonly since?: string | undefined;
      /** Continue with new output, also of new tasks. */
      readonly follow?: boolean | undefined;
    },
  ): AsyncGenerator<api.TaskOutput> =>
    this.lines("GET", "/v1/services/{service}/logs", { reference: service, query });
  /** Replaces a service's configuration, and then its tasks, some at a time. */
  readonly updateService = (
    service: string,
    body: z.input<typeof api.ServiceRequest>,
    query: {
      /** The version that the change is based on. */
      readonly version: number;
    },
  ): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services/{service}/update", { reference: service, body, query });
  /** Gives a service the configuration back that it had before the last change. */
  readonly rollbackService = (service: string): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services/{service}/rollback", { reference: service });
  /** Removes a service. Its tasks end soon after. */
  readonly removeService = (service: string): Promise<void> =>
    this.json("DELETE", "/v1/services/{service}", { reference: service });
  /** Creates or changes networks, secrets, configs and services, all or none, and gives them the label weft.stack. */
  readonly deployStack = (
    stack: string,
    body: z.input<typeof api.StackSpec>,
  ): Promise<readonly api.StackChange[]> =>
    this.json("POST", "/v1/stacks/{stack}", { reference: stack, body });
  /** Removes a stack's services, waits until their tasks have ended, and removes its other parts. */
  readonly removeStack = (stack: string): Promise<readonly api.StackChange[]> =>
    this.json("DELETE", "/v1/stacks/{stack}", { reference: stack });
  /** Opens a channel to a sandbox, for its command, further programs and its ports. */
  readonly containerStream = (container: string): Promise<Channel> =>
    this.channel("POST", "/v1/containers/{container}/stream", { reference: container });
  /** Opens a channel to a task on any node, for further programs and its ports. A service's name means one of its running tasks. */
  readonly taskStream = (task: string): Promise<Channel> =>
    this.channel("POST", "/v1/tasks/{task}/stream", { reference: task });
  /** Lists the container engines whose containers can use weft's networks. */
  readonly engines = (): Promise<readonly api.Engine[]> => this.json("GET", "/v1/engines");
  /** Lets a container engine use weft's networks. */
  readonly addEngine = (body: z.input<typeof api.EngineAdd>): Promise<api.EngineChanges> =>
    this.json("POST", "/v1/engines", { body });
  /** Removes weft's networks from a container engine. */
  readonly removeEngine = (engine: string): Promise<api.EngineChanges> =>
    this.json("DELETE", "/v1/engines/{engine}", { reference: engine });
  /** Connects a container of an engine to a network, and creates its sandbox first if it has none. */
  readonly createAttachment = (body: z.input<typeof api.Attach>): Promise<api.ContainerEndpoint> =>
    this.json("POST", "/v1/attachments", { body });
  /** Disconnects a container of an engine, and removes its sandbox with its last network. */
  readonly removeAttachment = (body: z.input<typeof api.Detach>): Promise<void> =>
    this.json("POST", "/v1/attachments/detach", { body });
  /** Returns this description. */
  readonly openapi = (): Promise<api.OpenApiDocument> => this.json("GET", "/v1/openapi.json");
}
