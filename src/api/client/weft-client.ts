// Generated from src/api/http/routes by `npm run generate openapi`. Do not edit.
import type { Duplex } from "node:stream";
import type { z } from "zod";
import type * as api from "../schema/index.ts";
import { BaseClient } from "./base-client.ts";
import type { Channel } from "./channel.ts";

/**
 * Client for the daemon API over its Unix socket, with one method per route. Arguments are the name or ID in
 * the path, the body, and the query, in that order, omitting any that the route does not use.
 *
 * If the daemon rejects a request, the method throws the daemon's WeftError. Any method can also throw:
 * - DAEMON_UNREACHABLE or DAEMON_FORBIDDEN if the request could not be sent.
 * - RESPONSE_LOST if no complete response was received. The request may still have taken effect.
 * - ABORTED if the client's signal was aborted.
 */
export class WeftClient extends BaseClient {
  /** Returns OK if the daemon is running. */
  readonly ping = (): Promise<string> => this.text("GET", "/v1/_ping");
  /** Returns daemon and host version information. */
  readonly version = (): Promise<api.Version> => this.json("GET", "/v1/version");
  /** Returns summary information about the daemon and host. */
  readonly info = (): Promise<api.Info> => this.json("GET", "/v1/info");
  /** Lists differences between the host's actual and desired state. */
  readonly drift = (): Promise<readonly api.DriftItem[]> => this.json("GET", "/v1/drift");
  /** Restores the host to its desired state. */
  readonly repair = (): Promise<api.RepairReport> => this.json("POST", "/v1/repair");
  /** Checks the kernel and host for missing features and suggests fixes. */
  readonly doctor = (): Promise<readonly api.Finding[]> => this.json("GET", "/v1/doctor");
  /** Performs a dry run of a request and returns the kernel changes it would make. */
  readonly plan = (body: z.input<typeof api.PlanRequest>): Promise<api.Plan> =>
    this.json("POST", "/v1/plan", { body });
  /** Streams events in real time. Managers return events for the whole cluster. To resume, pass the last event ID as `since`. */
  readonly events = (query?: {
    /** Return events after this time or event ID. Times can be RFC 3339, Unix timestamps, or relative, such as 10m. Default: only new events. */
    readonly since?: string | undefined;
    /** Stream events until this time. */
    readonly until?: string | undefined;
    readonly filters?: api.Filters | undefined;
  }): AsyncGenerator<api.Event> => this.lines("GET", "/v1/events", { query });
  /** Returns a consistent copy of the store. */
  readonly backup = (): AsyncGenerator<Uint8Array> => this.bytes("GET", "/v1/store/backup");
  /** Returns metrics in the Prometheus text format. */
  readonly metrics = (): Promise<string> => this.text("GET", "/metrics");
  /** Lists known problems, worst first: of the whole cluster if this is a manager, or else of this host. */
  readonly problems = (): Promise<readonly api.Problem[]> => this.json("GET", "/v1/problems");
  /** Sends a probe packet and returns its path, with a diagnosis if there is no reply. */
  readonly trace = (body: z.input<typeof api.TraceRequest>): Promise<api.Trace> =>
    this.json("POST", "/v1/trace", { body });
  /** Waits for a client outside the cluster to connect to a port, and returns its path and a diagnosis. */
  readonly traceInbound = (
    body: z.input<typeof api.InboundTraceRequest>,
  ): AsyncGenerator<api.InboundTraceProgress> => this.lines("POST", "/v1/trace/inbound", { body });
  /** Streams a packet capture in pcapng format until the container stops. */
  readonly capture = (
    container: string,
    query?: {
      /** Only capture packets to or from this port. */
      readonly port?: number | undefined;
    },
  ): AsyncGenerator<Uint8Array> =>
    this.bytes("GET", "/v1/containers/{container}/capture", { reference: container, query });
  /** Returns statistics for running containers on this host. */
  readonly stats = (): Promise<readonly api.ContainerStats[]> => this.json("GET", "/v1/stats");
  /** Returns this host's memory and disk usage. */
  readonly capacity = (): Promise<api.Capacity> => this.json("GET", "/v1/capacity");
  /** Returns the memory and disk usage of all nodes. */
  readonly clusterCapacity = (): Promise<readonly api.NodeCapacity[]> =>
    this.json("GET", "/v1/cluster/capacity");
  /** Lists what uses disk space, largest first: on all nodes if this is a manager, or else on this host. */
  readonly diskUsage = (): Promise<readonly api.NodeDiskUsers[]> => this.json("GET", "/v1/system/df");
  /** Removes the services' images that no task or rollback needs: on all nodes if this is a manager, or else on this host. */
  readonly prune = (): Promise<readonly api.NodePruned[]> => this.json("POST", "/v1/system/prune");
  /** Tests connectivity between nodes. A worker returns only its own results. */
  readonly pingNodes = (): Promise<readonly api.NodePing[]> => this.json("POST", "/v1/cluster/ping");
  /** Runs diagnostics on all nodes. */
  readonly clusterDoctor = (): Promise<readonly api.NodeFindings[]> => this.json("GET", "/v1/cluster/doctor");
  /** Collects support bundle data from all nodes. A worker returns only its own. */
  readonly clusterBundle = (): Promise<readonly api.NodeBundle[]> => this.json("GET", "/v1/cluster/bundle");
  /** Lists container engines on all nodes. */
  readonly clusterEngines = (): Promise<readonly api.NodeEngines[]> =>
    this.json("GET", "/v1/cluster/engines");
  /** Lists containers on all nodes. */
  readonly clusterContainers = (query?: {
    /** Include stopped containers. */
    readonly all?: boolean | undefined;
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.NodeContainers[]> => this.json("GET", "/v1/cluster/containers", { query });
  /** Returns statistics for running containers on all nodes. */
  readonly clusterStats = (): Promise<readonly api.NodeStats[]> => this.json("GET", "/v1/cluster/stats");
  /** Creates a network. */
  readonly createNetwork = (body: z.input<typeof api.NetworkCreate>): Promise<api.Created> =>
    this.json("POST", "/v1/networks", { body });
  /** Lists networks, oldest first. Connected containers are not included. */
  readonly networks = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Network[]> => this.json("GET", "/v1/networks", { query });
  /** Removes unused networks. */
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
  /** Removes an unused network. */
  readonly removeNetwork = (
    network: string,
    query?: {
      /** Remove an overlay network even if an unreachable node may still be using it. */
      readonly force?: boolean | undefined;
    },
  ): Promise<void> => this.json("DELETE", "/v1/networks/{network}", { reference: network, query });
  /** Connects a container to a network. */
  readonly connect = (network: string, body: z.input<typeof api.NetworkConnect>): Promise<void> =>
    this.json("POST", "/v1/networks/{network}/connect", { reference: network, body });
  /** Disconnects a container from a network. */
  readonly disconnect = (network: string, body: z.input<typeof api.NetworkDisconnect>): Promise<void> =>
    this.json("POST", "/v1/networks/{network}/disconnect", { reference: network, body });
  /** Exposes a network's DNS names and VIPs to processes on this host. */
  readonly exposeNetwork = (network: string): Promise<api.Exposure> =>
    this.json("POST", "/v1/networks/{network}/expose", { reference: network });
  /** Stops exposing a network's DNS names and VIPs to processes on this host. */
  readonly unexposeNetwork = (network: string): Promise<void> =>
    this.json("POST", "/v1/networks/{network}/unexpose", { reference: network });
  /** Creates or replaces policies. Returns once all reachable nodes are enforcing them. */
  readonly applyPolicies = (body: z.input<typeof api.PolicyApply>): Promise<api.PolicyReport> =>
    this.json("POST", "/v1/policies", { body });
  /** Lists policies for local and cluster networks. */
  readonly policies = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.PolicyInfo[]> => this.json("GET", "/v1/policies", { query });
  /** Describes a policy. */
  readonly policy = (policy: string): Promise<api.PolicyInfo> =>
    this.json("GET", "/v1/policies/{policy}", { reference: policy });
  /** Removes one or more policies together, unless that would break a test in a remaining policy. */
  readonly removePolicies = (body: z.input<typeof api.PolicyRemove>): Promise<api.PolicyReport> =>
    this.json("POST", "/v1/policy-removals", { body });
  /** Returns the reachability matrix for a network. */
  readonly policyMatrix = (network: string): Promise<api.PolicyMatrix> =>
    this.json("GET", "/v1/networks/{network}/matrix", { reference: network });
  /** Returns open connections and flows denied by policy in the last 10 minutes. Managers return flows from all nodes. */
  readonly flows = (query?: {
    /** Stream updates about once per second. */
    readonly follow?: boolean | undefined;
    /** Only return flows that were denied, or would be denied by a policy in audit mode. */
    readonly denied?: boolean | undefined;
    /** Only return flows to or from this network. */
    readonly network?: string | undefined;
    /** Filter by source: a container, service, node, IP address, or subnet. */
    readonly from?: string | undefined;
    /** Filter by destination: any value accepted by `from`, or a domain name such as *.example.org. */
    readonly to?: string | undefined;
    /** Filter by port or port range, optionally followed by /tcp, /udp, or /sctp. */
    readonly port?: string | undefined;
  }): AsyncGenerator<api.FlowReport> => this.lines("GET", "/v1/flows", { query });
  /** Creates a container and connects it to its networks. */
  readonly createContainer = (
    body: z.input<typeof api.ContainerCreate>,
    query?: {
      /** Also start the container in the background. */
      readonly start?: boolean | undefined;
    },
  ): Promise<api.Created> => this.json("POST", "/v1/containers", { body, query });
  /** Lists containers, newest first. */
  readonly containers = (query?: {
    /** Include containers that are not running. */
    readonly all?: boolean | undefined;
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.ContainerSummary[]> => this.json("GET", "/v1/containers", { query });
  /** Describes a container. */
  readonly container = (container: string): Promise<api.Container> =>
    this.json("GET", "/v1/containers/{container}", { reference: container });
  /** Removes a container. */
  readonly removeContainer = (
    container: string,
    query?: {
      /** Kill the container first if it is running. */
      readonly force?: boolean | undefined;
    },
  ): Promise<void> => this.json("DELETE", "/v1/containers/{container}", { reference: container, query });
  /** Starts a container in the background. */
  readonly startContainer = (container: string): Promise<void> =>
    this.json("POST", "/v1/containers/{container}/start", { reference: container });
  /** Stops a container by sending its stop signal, then SIGKILL after the timeout. */
  readonly stopContainer = (
    container: string,
    query?: {
      /** Seconds to wait before sending SIGKILL. Default: the container's StopTimeout. */
      readonly timeout?: number | undefined;
    },
  ): Promise<void> => this.json("POST", "/v1/containers/{container}/stop", { reference: container, query });
  /** Sends a signal to a container. */
  readonly killContainer = (
    container: string,
    query?: {
      /** Signal name or number. */
      readonly signal?: string | undefined;
    },
  ): Promise<void> => this.json("POST", "/v1/containers/{container}/kill", { reference: container, query });
  /** Restarts a container. */
  readonly restartContainer = (
    container: string,
    query?: {
      /** Seconds to wait before sending SIGKILL. Default: the container's StopTimeout. */
      readonly timeout?: number | undefined;
    },
  ): Promise<void> =>
    this.json("POST", "/v1/containers/{container}/restart", { reference: container, query });
  /** Waits for a container to exit. Returns immediately if it is not running. */
  readonly waitContainer = (
    container: string,
    query?: {
      /** Start the container first, then wait for its next exit. */
      readonly start?: boolean | undefined;
    },
  ): Promise<api.WaitResult> =>
    this.json("POST", "/v1/containers/{container}/wait", { reference: container, query });
  /** Returns the connection details that a local client needs to attach to a container. */
  readonly attachContainer = (container: string): Promise<api.ContainerConsole> =>
    this.json("POST", "/v1/containers/{container}/attach", { reference: container });
  /** Lists the processes running in a container. */
  readonly containerProcesses = (container: string): Promise<readonly api.ContainerProcess[]> =>
    this.json("GET", "/v1/containers/{container}/processes", { reference: container });
  /** Returns container logs in CRI format: `TIME stdout|stderr F|P TEXT`. P marks a partial line, F the end of a line, and F:gap a notice that output was lost. */
  readonly logs = (
    container: string,
    query?: {
      /** Number of lines to return from the end of the logs, or `all`. Default: all. */
      readonly tail?: number | "all" | undefined;
      /** An RFC 3339 timestamp, a Unix timestamp, or a relative time such as 10m. */
      readonly since?: string | undefined;
      /** An RFC 3339 timestamp, a Unix timestamp, or a relative time such as 10m. */
      readonly until?: string | undefined;
      /** Stream new log output until the container exits. */
      readonly follow?: boolean | undefined;
    },
  ): AsyncGenerator<Uint8Array> =>
    this.bytes("GET", "/v1/containers/{container}/logs", { reference: container, query });
  /** Lists images, newest first. */
  readonly images = (query?: { readonly filters?: api.Filters | undefined }): Promise<readonly api.Image[]> =>
    this.json("GET", "/v1/images", { query });
  /** Describes an image. */
  readonly image = (image: string): Promise<api.Image> =>
    this.json("GET", "/v1/images/{image}", { reference: image });
  /** Pulls an image from a registry. The pull is canceled if the client disconnects. */
  readonly pullImage = (body: z.input<typeof api.ImagePull>): AsyncGenerator<api.PullProgress> =>
    this.lines("POST", "/v1/images/pull", { body });
  /** Creates an image from a root filesystem tarball. */
  readonly importImage = (body: z.input<typeof api.ImageImport>): Promise<api.Image> =>
    this.json("POST", "/v1/images/import", { body });
  /** Loads images from an archive. */
  readonly loadImages = (body: z.input<typeof api.ImageLoad>): Promise<readonly api.Image[]> =>
    this.json("POST", "/v1/images/load", { body });
  /** Tags an image. If the tag already exists, it is moved to this image. */
  readonly tagImage = (
    image: string,
    query: {
      /** The new name. */
      readonly name: string;
    },
  ): Promise<void> => this.json("POST", "/v1/images/{image}/tag", { reference: image, query });
  /** Untags an image, and removes the image if no tags remain. */
  readonly removeImage = (
    image: string,
    query?: {
      /** Remove a tag even if a container uses it. With an image ID, remove all of the image's tags. */
      readonly force?: boolean | undefined;
    },
  ): Promise<api.ImageRemoval> => this.json("DELETE", "/v1/images/{image}", { reference: image, query });
  /** Removes unused, untagged images. */
  readonly pruneImages = (query?: {
    /** Remove all unused images, not just untagged ones. */
    readonly all?: boolean | undefined;
  }): Promise<api.ImageRemoval> => this.json("POST", "/v1/images/prune", { query });
  /** Validates registry credentials without storing them. */
  readonly checkAuth = (body: z.input<typeof api.AuthConfig>): Promise<void> =>
    this.json("POST", "/v1/auth", { body });
  /** Opens a stream that uploads an image to the managers, so that services can use it without a registry. */
  readonly uploadImage = (): Promise<Duplex> => this.duplex("POST", "/v1/cluster/images");
  /** Decides whether services should use a client's local image or the registry's. Changes nothing. */
  readonly imageSource = (body: z.input<typeof api.LocalImage>): Promise<api.ImageSource> =>
    this.json("POST", "/v1/cluster/images/source", { body });
  /** Returns what this manager already has of an image that a client is about to upload. Changes nothing. */
  readonly lookUpImage = (body: z.input<typeof api.ImageLookup>): Promise<api.StoredContent> =>
    this.json("POST", "/v1/cluster/images/lookup", { body });
  /** Creates a volume, unless it already exists with the same options. */
  readonly createVolume = (body: z.input<typeof api.VolumeCreate>): Promise<api.Volume> =>
    this.json("POST", "/v1/volumes", { body });
  /** Lists volumes. */
  readonly volumes = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Volume[]> => this.json("GET", "/v1/volumes", { query });
  /** Describes a volume. */
  readonly volume = (volume: string): Promise<api.Volume> =>
    this.json("GET", "/v1/volumes/{volume}", { reference: volume });
  /** Removes a volume and its data. If the volume was created with mount options, the data is kept. */
  readonly removeVolume = (volume: string): Promise<void> =>
    this.json("DELETE", "/v1/volumes/{volume}", { reference: volume });
  /** Removes volumes that no container or service uses. */
  readonly pruneVolumes = (query?: {
    /** Include named volumes, which are otherwise kept. */
    readonly all?: boolean | undefined;
    readonly filters?: api.Filters | undefined;
  }): Promise<api.VolumeRemoval> => this.json("POST", "/v1/volumes/prune", { query });
  /** Lists volumes on all nodes, including Docker and Podman volumes. */
  readonly clusterVolumes = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.NodeVolumes[]> => this.json("GET", "/v1/cluster/volumes", { query });
  /** Allows tasks bound to a volume to run on other nodes. No data is moved or deleted. */
  readonly releaseVolume = (
    volume: string,
    query?: {
      /** Required if the volume is bound on several nodes. */
      readonly node?: string | undefined;
      /** Hostname of the node with the copy of the volume that tasks should use. */
      readonly to?: string | undefined;
      /** Confirm that the volume's unreachable host is powered off, so that its tasks have stopped. */
      readonly force?: boolean | undefined;
    },
  ): Promise<api.VolumeRelease> =>
    this.json("POST", "/v1/cluster/volumes/{volume}/release", { reference: volume, query });
  /** Opens a stream that sends a volume as a framed tar archive. */
  readonly exportVolume = (
    volume: string,
    query?: {
      /** Default: the node that has the volume. */
      readonly node?: string | undefined;
    },
  ): Promise<Duplex> => this.duplex("POST", "/v1/volumes/{volume}/export", { reference: volume, query });
  /** Opens a stream that fills a new or empty volume from a framed tar archive. The response is the name of the node. */
  readonly importVolume = (
    volume: string,
    query?: {
      /** Default: the node that the volume is bound to, or else this host. */
      readonly node?: string | undefined;
    },
  ): Promise<Duplex> => this.duplex("POST", "/v1/volumes/{volume}/import", { reference: volume, query });
  /** Removes a volume and its data from a node, even if it belongs to Docker or Podman. */
  readonly removeNodeVolume = (volume: string, body: z.input<typeof api.VolumeRemove>): Promise<void> =>
    this.json("POST", "/v1/cluster/volumes/{volume}/remove", { reference: volume, body });
  /** Moves a volume and its tasks to a node. The move continues if the client disconnects. */
  readonly moveVolume = (
    volume: string,
    body: z.input<typeof api.VolumeMoveRequest>,
  ): AsyncGenerator<api.VolumeMoveProgress> =>
    this.lines("POST", "/v1/cluster/volumes/{volume}/move", { reference: volume, body });
  /** Lists the running volume moves. A cluster runs one at a time. */
  readonly volumeMoves = (): Promise<readonly api.VolumeMoveProgress[]> =>
    this.json("GET", "/v1/cluster/volume-moves");
  /** Cancels the running volume move. Its tasks restart on the original node. */
  readonly cancelVolumeMove = (query?: {
    /** Only cancel a move that includes this volume. */
    readonly volume?: string | undefined;
  }): Promise<api.VolumeMoveProgress> => this.json("POST", "/v1/cluster/volume-moves/cancel", { query });
  /** Creates a cluster with this host as its first manager. */
  readonly initCluster = (body: z.input<typeof api.ClusterInit>): Promise<api.ClusterMembership> =>
    this.json("POST", "/v1/cluster/init", { body });
  /** Joins a cluster. */
  readonly joinCluster = (body: z.input<typeof api.ClusterJoin>): Promise<api.ClusterMembership> =>
    this.json("POST", "/v1/cluster/join", { body });
  /** Leaves the cluster. */
  readonly leaveCluster = (query?: {
    /** Leave even if containers are using cluster networks, this is the last manager, or no manager is reachable. */
    readonly force?: boolean | undefined;
  }): Promise<void> => this.json("POST", "/v1/cluster/leave", { query });
  /** Describes the cluster. */
  readonly cluster = (): Promise<api.Cluster> => this.json("GET", "/v1/cluster");
  /** Updates cluster settings. */
  readonly updateCluster = (body: z.input<typeof api.ClusterUpdate>): Promise<void> =>
    this.json("POST", "/v1/cluster/update", { body });
  /** Returns a token for joining the cluster. */
  readonly joinToken = (query: {
    readonly role: api.NodeRole;
    /** Rotate the role's reusable token and revoke its single-use tokens first. */
    readonly rotate?: boolean | undefined;
    /** Issue a single-use token that expires after this many seconds. */
    readonly ttl?: number | undefined;
  }): Promise<api.JoinToken> => this.json("POST", "/v1/cluster/join-token", { query });
  /** Describes the keys that encrypt traffic between nodes. */
  readonly clusterKeys = (): Promise<api.ClusterKeys> => this.json("GET", "/v1/cluster/keys");
  /** Starts rotating the encryption keys without interrupting traffic between nodes. */
  readonly rotateClusterKeys = (): Promise<void> => this.json("POST", "/v1/cluster/keys/rotate");
  /** Starts rotating the CA, all node certificates, and the join tokens. */
  readonly rotateClusterCa = (): Promise<void> => this.json("POST", "/v1/cluster/ca/rotate");
  /** Returns a backup of the cluster state, including secrets. */
  readonly backupCluster = (): AsyncGenerator<Uint8Array> => this.bytes("GET", "/v1/cluster/backup");
  /** Restores a cluster from a backup, with this host as its only manager. */
  readonly restoreCluster = (body: z.input<typeof api.ClusterRestore>): Promise<api.ClusterMembership> =>
    this.json("POST", "/v1/cluster/restore", { body });
  /** Lists nodes in the order they joined the cluster. */
  readonly nodes = (query?: { readonly filters?: api.Filters | undefined }): Promise<readonly api.Node[]> =>
    this.json("GET", "/v1/nodes", { query });
  /** Describes a node. Use `self` for the local node. */
  readonly node = (node: string): Promise<api.Node> =>
    this.json("GET", "/v1/nodes/{node}", { reference: node });
  /** Updates a node's availability and labels. */
  readonly updateNode = (node: string, body: z.input<typeof api.NodeUpdate>): Promise<void> =>
    this.json("POST", "/v1/nodes/{node}/update", { reference: node, body });
  /** Removes a node from the cluster. */
  readonly removeNode = (
    node: string,
    query?: {
      /** Remove the node even if it is not down. */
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
  /** Removes all versions of a secret. Fails if a service is using it. */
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
  /** Removes all versions of a config. Fails if a service is using it. */
  readonly removeConfig = (config: string): Promise<void> =>
    this.json("DELETE", "/v1/configs/{config}", { reference: config });
  /** Creates a service. Its tasks start asynchronously. */
  readonly createService = (body: z.input<typeof api.ServiceRequest>): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services", { body });
  /** Lists services. */
  readonly services = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Service[]> => this.json("GET", "/v1/services", { query });
  /** Describes a service. */
  readonly service = (service: string): Promise<api.Service> =>
    this.json("GET", "/v1/services/{service}", { reference: service });
  /** Lists a service's tasks, including recently stopped ones. Sorted by slot, then newest first. */
  readonly tasks = (service: string): Promise<readonly api.Task[]> =>
    this.json("GET", "/v1/services/{service}/tasks", { reference: service });
  /** Lists tasks for all services, sorted by service and slot. */
  readonly clusterTasks = (query?: {
    readonly filters?: api.Filters | undefined;
  }): Promise<readonly api.Task[]> => this.json("GET", "/v1/tasks", { query });
  /** Returns the specified services and their tasks, then streams updates until one of the services is removed. */
  readonly serviceProgress = (
    body: z.input<typeof api.ServiceProgressRequest>,
  ): AsyncGenerator<api.ServiceProgress> => this.lines("POST", "/v1/service-progress", { body });
  /** Streams the state of a drained node's replicas until each has moved, stopped or failed to move. */
  readonly drainProgress = (node: string): AsyncGenerator<api.MoveProgress> =>
    this.lines("GET", "/v1/nodes/{node}/drain-progress", { reference: node });
  /** Spreads stateless servers over the nodes, and streams the moves. They continue if the client disconnects. */
  readonly rebalance = (): AsyncGenerator<api.MoveProgress> => this.lines("POST", "/v1/rebalance");
  /** Returns the logs of a task, a service, or several comma-separated services, in time order. */
  readonly serviceLogs = (
    service: string,
    query?: {
      /** Number of lines to return from the end of the logs, or `all`. Default: all. */
      readonly tail?: number | "all" | undefined;
      /** An RFC 3339 timestamp, a Unix timestamp, or a relative time such as 10m. */
      readonly since?: string | undefined;
      /** Stream new log output, including from new tasks. */
      readonly follow?: boolean | undefined;
    },
  ): AsyncGenerator<api.TaskOutput> =>
    this.lines("GET", "/v1/services/{service}/logs", { reference: service, query });
  /** Replaces a service's configuration and starts a rolling update. */
  readonly updateService = (
    service: string,
    body: z.input<typeof api.ServiceRequest>,
    query: {
      /** The service version that this update is based on. */
      readonly version: number;
    },
  ): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services/{service}/update", { reference: service, body, query });
  /** Rolls back a service to its previous configuration. */
  readonly rollbackService = (
    service: string,
    query?: {
      /** Start replicas even if they would not get the data that they had. Nothing is deleted. */
      readonly abandonData?: boolean | undefined;
      /** Take over requests that Traefik sends to another stack. The new router needs the higher priority. */
      readonly takeRoutes?: boolean | undefined;
    },
  ): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services/{service}/rollback", { reference: service, query });
  /** Replaces a service's tasks with a rolling update, or runs a job again. */
  readonly restartService = (
    service: string,
    query?: {
      /** Start replicas even if they would not get the data that they had. Nothing is deleted. */
      readonly abandonData?: boolean | undefined;
      /** Stop the tasks on full disks even if their replacements can't start yet. */
      readonly freeDisk?: boolean | undefined;
    },
  ): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services/{service}/restart", { reference: service, query });
  /** Runs a scheduled job now, unless it is already running. */
  readonly triggerService = (
    service: string,
    query?: {
      /** Start replicas even if they would not get the data that they had. Nothing is deleted. */
      readonly abandonData?: boolean | undefined;
    },
  ): Promise<api.ServiceChange> =>
    this.json("POST", "/v1/services/{service}/trigger", { reference: service, query });
  /** Prepares a one-off task with a service's settings. It runs while a client is attached to it. */
  readonly runService = (
    service: string,
    body: z.input<typeof api.ServiceRun>,
  ): Promise<api.ServiceRunTask> =>
    this.json("POST", "/v1/services/{service}/run", { reference: service, body });
  /** Removes a service. Its tasks stop asynchronously. */
  readonly removeService = (service: string): Promise<void> =>
    this.json("DELETE", "/v1/services/{service}", { reference: service });
  /** Lists the stacks, sorted by name. */
  readonly stacks = (): Promise<readonly api.Stack[]> => this.json("GET", "/v1/stacks");
  /** Starts a deploy and returns its plan. Services without unmet dependencies, and all other resources, are changed atomically before the response. */
  readonly deployStack = (
    stack: string,
    body: z.input<typeof api.StackSpec>,
  ): Promise<readonly api.StackChange[]> =>
    this.json("POST", "/v1/stacks/{stack}", { reference: stack, body });
  /** Starts returning a stack's services and policies to an earlier deploy, without running jobs. */
  readonly rollbackStack = (
    stack: string,
    body: z.input<typeof api.StackRollback>,
  ): Promise<readonly api.StackChange[]> =>
    this.json("POST", "/v1/stacks/{stack}/rollback", { reference: stack, body });
  /** Lists a stack's last 20 deploys, and any older ones that it can roll back to, newest first. */
  readonly stackHistory = (stack: string): Promise<readonly api.Deploy[]> =>
    this.json("GET", "/v1/stacks/{stack}/deploys", { reference: stack });
  /** Streams the state of a deploy until it ends. The deploy continues if the client disconnects. */
  readonly deployProgress = (
    stack: string,
    query?: {
      /** The deploy's number. Default: the latest. */
      readonly deploy?: number | undefined;
    },
  ): AsyncGenerator<api.DeployProgress> =>
    this.lines("GET", "/v1/stacks/{stack}/progress", { reference: stack, query });
  /** Cancels a stack's running deploy. Updates and jobs that have already begun continue. */
  readonly cancelDeploy = (stack: string): Promise<api.Deploy> =>
    this.json("POST", "/v1/stacks/{stack}/cancel", { reference: stack });
  /** Removes a stack's services, waits for their tasks to stop, then removes its remaining resources. */
  readonly removeStack = (stack: string): Promise<readonly api.StackChange[]> =>
    this.json("DELETE", "/v1/stacks/{stack}", { reference: stack });
  /** Registers a URL for the cluster's notifications or heartbeats. */
  readonly addWebhook = (body: z.input<typeof api.WebhookCreate>): Promise<void> =>
    this.json("POST", "/v1/webhooks", { body });
  /** Lists webhooks, without their URLs. */
  readonly webhooks = (): Promise<readonly api.Webhook[]> => this.json("GET", "/v1/webhooks");
  /** Sends a test notification or a heartbeat, and fails unless the receiver accepts it. */
  readonly testWebhook = (webhook: string): Promise<void> =>
    this.json("POST", "/v1/webhooks/{webhook}/test", { reference: webhook });
  /** Removes a webhook. */
  readonly removeWebhook = (webhook: string): Promise<void> =>
    this.json("DELETE", "/v1/webhooks/{webhook}", { reference: webhook });
  /** Opens a stream to a container for attach, exec, and port forwarding. */
  readonly containerStream = (container: string): Promise<Channel> =>
    this.channel("POST", "/v1/containers/{container}/stream", { reference: container });
  /** Opens a stream to a task on any node for exec and port forwarding. Pass a service name to use one of its running tasks. */
  readonly taskStream = (task: string): Promise<Channel> =>
    this.channel("POST", "/v1/tasks/{task}/stream", { reference: task });
  /** Lists the container engines that can use weft networks. */
  readonly engines = (): Promise<readonly api.Engine[]> => this.json("GET", "/v1/engines");
  /** Configures a container engine to use weft networks. */
  readonly addEngine = (body: z.input<typeof api.EngineAdd>): Promise<api.EngineChanges> =>
    this.json("POST", "/v1/engines", { body });
  /** Removes weft's networks from a container engine. */
  readonly removeEngine = (
    engine: string,
    query?: {
      /** Remove the engine even if services would lose their volumes. */
      readonly force?: boolean | undefined;
    },
  ): Promise<api.EngineChanges> => this.json("DELETE", "/v1/engines/{engine}", { reference: engine, query });
  /** Connects an engine-managed container to a network, creating its network sandbox if needed. */
  readonly createAttachment = (body: z.input<typeof api.Attach>): Promise<api.AttachResult> =>
    this.json("POST", "/v1/attachments", { body });
  /** Disconnects an engine-managed container from a network, and removes its network sandbox if no networks remain. */
  readonly removeAttachment = (body: z.input<typeof api.Detach>): Promise<void> =>
    this.json("POST", "/v1/attachments/detach", { body });
  /** Returns the OpenAPI specification. */
  readonly openapi = (): Promise<api.OpenApiDocument> => this.json("GET", "/v1/openapi.json");
}
