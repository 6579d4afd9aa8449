import { Readable } from "node:stream";
import type { Deploy } from "../../src/api/index.ts";
import {
  type ChannelOperations,
  type Cluster,
  type ClusterOperations,
  type Container,
  type ContainerConsole,
  ContainerCreate,
  type ContainerEndpoint,
  type ContainerOperations,
  type ContainerSummary,
  type EngineOperations,
  type Event,
  type ExplainOperations,
  type Flow,
  findingOf,
  type HostOperations,
  type HostService,
  type Image,
  type ImageOperations,
  type Network,
  type NetworkOperations,
  type Node,
  type PolicyInfo,
  type PolicyOperations,
  type Secret,
  type SecretOperations,
  type Service,
  type ServiceOperations,
  ServiceSpec,
  type ShippingOperations,
  type Task,
  type Trace,
  type Volume,
  type VolumeDataOperations,
  type VolumeOperations,
} from "../../src/api/index.ts";

/** Gives secret and config operations distinct names, since both use the same interface. */
type SecretAndConfigOperations = Record<"createSecret" | "createConfig", SecretOperations["create"]> &
  Record<"secrets" | "configs", SecretOperations["list"]> &
  Record<"secret" | "config", SecretOperations["inspect"]> &
  Record<"removeSecret" | "removeConfig", SecretOperations["remove"]>;

/** Every {@link HostService} operation, flattened into one type. */
export type AllOperations = HostOperations &
  NetworkOperations &
  PolicyOperations &
  ContainerOperations &
  ImageOperations &
  ShippingOperations &
  VolumeOperations &
  ClusterOperations &
  SecretAndConfigOperations &
  ServiceOperations &
  ChannelOperations &
  VolumeDataOperations &
  EngineOperations &
  ExplainOperations;

const emptyReport = { FieldWarnings: [], Warnings: [], UnreachableNodes: [], DroppedFlows: [] };

const samplePolicy: PolicyInfo = {
  Name: "db",
  Scope: "swarm",
  HasNetwork: true,
  Spec: {
    name: "db",
    network: "app",
    select: { labels: { role: "db" } },
    ingress: [{ from: [{ service: "api" }], ports: [5432] }],
  },
};

/** A flow allowed by a network policy. */
export const sampleFlow: Flow = {
  Type: "flow",
  Time: "2026-11-21T16:07:06.123Z",
  Node: "east",
  From: {
    Kind: "container",
    Name: "api.1.0123456789ab",
    Service: "api",
    Address: "10.0.0.2",
    Network: "app",
  },
  To: { Kind: "container", Name: "db", Address: "10.0.0.3", Network: "app" },
  Protocol: "tcp",
  Port: 5432,
  Verdict: "allowed",
  Policies: ["db"],
  Reason: "ingress allowed by db, rule 1",
  Count: 2,
  Bytes: 2048,
};

/** A trace whose probe was dropped by a firewall. */
const sampleTrace: Trace = {
  Reachable: false,
  Cause: "firewall",
  Verdict: "node2 does not accept UDP port 4789 from node1.",
  Advice: "Open it between all nodes.",
  Hops: [
    {
      Node: "node1",
      Namespace: "web",
      Direction: "forward",
      Step: "name",
      Text: "db is 10.0.0.6, by 127.0.0.11",
      Rules: [],
    },
    {
      Node: "node1",
      Namespace: "node1",
      Direction: "forward",
      Step: "tunnel",
      Text: "sent to node2",
      Rules: ["inet weft output: policy accept"],
    },
    {
      Node: "node2",
      Namespace: "node2",
      Direction: "return",
      Step: "dropped",
      Text: "by another firewall: ip filter INPUT",
      Rules: [],
    },
  ],
  OtherFindings: ["db listens on 127.0.0.1:5432 only."],
};

/** A recorded call: the method name and its arguments, minus any AbortSignal. */
export type Call = readonly [method: string, ...given: unknown[]];

export interface FakeService {
  readonly service: HostService;
  readonly calls: Call[];
}

const id = "1f".repeat(32);
const time = "2026-11-21T16:07:06.123Z";

export const sampleNetwork: Network = {
  Name: "web",
  Id: id,
  Created: time,
  Scope: "local",
  Driver: "bridge",
  EnableIPv4: true,
  EnableIPv6: false,
  IPAM: { Driver: "default", Options: {}, Config: [{ Subnet: "172.18.0.0/16", Gateway: "172.18.0.1" }] },
  Internal: false,
  Attachable: false,
  ConfigOnly: false,
  ConfigFrom: "",
  Options: {},
  Labels: {},
  Containers: {},
};

export const sampleSummary: ContainerSummary = {
  Id: id,
  Name: "db",
  Command: "sleep 1",
  Created: time,
  State: "running",
  Status: "Up 3 minutes",
  Ports: "",
  Labels: {},
  Networks: ["web"],
  IPAddresses: ["172.18.0.2"],
};

export const sampleContainer: Container = {
  Id: id,
  Name: "db",
  Created: time,
  Labels: {},
  State: {
    Status: "running",
    Running: true,
    Pid: 7,
    ExitCode: null,
    Error: "",
    RestartCount: 0,
    StartedAt: time,
    FinishedAt: "",
  },
  Config: ContainerCreate.parse({ Name: "db", Command: { Args: ["sleep", "1"] } }),
  SandboxKey: "/run/weft/netns/db",
  LogPath: "/var/lib/weft/logs/db",
  NetworkMode: "",
  Networks: {},
  Ports: { "80/tcp": [{ HostIp: "0.0.0.0", HostPort: "8080" }] },
};

const sampleConsole: ContainerConsole = {
  Id: id,
  Socket: "/var/lib/weft/containers/db/attach",
  Control: "/var/lib/weft/containers/db/ctl",
  ExitFile: "/var/lib/weft/run/exits/db",
  Tty: false,
  OpenStdin: false,
};

const sampleProcess = {
  Pid: 7,
  ParentPid: 1,
  Uid: 0,
  CpuSeconds: 0.5,
  MemoryBytes: 4096,
  Command: "sleep 1",
};

export const sampleImage: Image = {
  Id: id,
  RepoTags: ["nginx:1.27"],
  RepoDigests: [`nginx@sha256:${"4c".repeat(32)}`],
  Created: time,
  Size: 192_000_000,
  Architecture: "amd64",
  Config: {
    User: "",
    Env: ["PATH=/usr/sbin:/usr/bin"],
    Entrypoint: [],
    Cmd: ["nginx"],
    WorkingDir: "",
    StopSignal: "SIGQUIT",
    Volumes: [],
    ExposedPorts: ["80/tcp"],
    Labels: {},
  },
  Layers: ["5b".repeat(32)],
};

const sampleVolume: Volume = {
  Name: "data",
  Labels: {},
  Options: {},
  Driver: "local",
  CreatedAt: time,
  Mountpoint: "/var/lib/weft/volumes/data/_data",
  UsedBy: ["db"],
};

const sampleSecret: Secret = {
  Id: id,
  Name: "password",
  Version: 1,
  Created: time,
  Labels: {},
  UsedBy: ["web"],
};

const sampleConfig: Secret = { ...sampleSecret, Name: "site" };

export const sampleCluster: Cluster = {
  Id: "c1".repeat(32),
  Created: time,
  DataPathPort: 4789,
  DefaultAddrPools: [{ Base: "10.64.0.0/10", Size: 24 }],
  CertificateExpiry: 7_776_000,
  HeartbeatTimeout: 8,
  RestartGrace: 300,
  Nodes: 2,
  Managers: 1,
  Quorum: { Reached: true, Required: 1, FaultTolerance: 0, Unreachable: [], Leader: true, Advice: "" },
};

export const sampleNode: Node = {
  Id: id,
  Hostname: "east",
  Version: "0.1.0",
  Role: "manager",
  Availability: "active",
  Labels: {},
  Status: "ready",
  StatusCode: "ready",
  Message: "",
  Address: "192.0.2.1",
  DataAddress: "192.0.2.1",
  Joined: time,
  Self: true,
};

export const sampleWebService: Service = {
  Id: id,
  Created: time,
  Updated: time,
  Version: 1,
  Spec: ServiceSpec.parse({
    Name: "web",
    Replicas: 3,
    Container: { Command: { Args: ["httpd", "-f"] }, Networks: [{ Network: "app" }] },
    Ports: [{ Published: 8080, Target: 80 }],
  }),
  Running: 2,
  Desired: 3,
  VirtualIPs: { app: ["10.0.0.2"] },
  Converged: true,
  Stable: true,
  Warnings: [],
  BoundNodes: {},
  Problems: [],
  ClosedPorts: [],
};

export const sampleDeploy: Deploy = {
  Stack: "app",
  Number: 7,
  Started: time,
  Ended: time,
  State: "succeeded",
  Message: "",
  Author: "me@laptop",
  Git: { Commit: "0123456789abcdef0123456789abcdef01234567", IsDirty: true },
  Steps: [{ Kind: "service", Name: "app_web", Action: "updated", Fields: ["Env", "Image"], IsApplied: true }],
  IsRollbackTarget: true,
};

export const sampleTask: Task = {
  Id: id,
  Name: "web.1.1f1f1f1f1f1f",
  Service: "web",
  Slot: 1,
  Node: "east",
  Networks: ["app"],
  DesiredState: "running",
  State: "running",
  Message: "",
  Created: time,
  Changed: time,
};

/** A realistic join token that tests can search output for. */
export const sampleToken = `WEFT-1-${"5d".repeat(25)}-04789-${"s3cre".repeat(5)}`;

export function sampleEvent(number: number): Event {
  return {
    Id: String(number),
    Time: time,
    Type: "network",
    Action: "create",
    Actor: { Id: id, Name: `net${number}`, Attributes: {} },
  };
}

/** Creates a service that returns canned data. `overrides` replaces individual methods. */
export function fakeService(overrides: Partial<AllOperations> = {}): FakeService {
  const calls: Call[] = [];
  const samples: AllOperations = {
    version: () => ({
      Version: "0.1.0",
      ApiVersion: "1",
      KernelVersion: "6.1",
      NodeVersion: "20",
      Arch: "x64",
    }),
    info: () => ({
      Name: "east",
      Pid: 1,
      RootDir: "/var/lib/weft",
      RunDir: "/run/weft",
      Networks: 3,
      Containers: 2,
      ContainersRunning: 1,
      StartedAt: time,
      MemoryBytes: 1,
      StoreRevision: 1,
    }),
    requireUpgraded: async () => {},
    createNetwork: async () => ({ Id: id, Warnings: [] }),
    networks: () => [sampleNetwork],
    network: async () => sampleNetwork,
    removeNetwork: async () => {},
    pruneNetworks: async () => ({ NetworksDeleted: ["web"] }),
    connect: async () => {},
    disconnect: async () => {},
    exposeNetwork: async (name) => ({ Domain: `${name}.weft.internal`, Warnings: [] }),
    unexposeNetwork: async () => {},
    createContainer: async () => ({ Id: id, Warnings: ["slow"] }),
    containers: () => [sampleSummary],
    container: async () => sampleContainer,
    removeContainer: async () => {},
    startContainer: async () => {},
    stopContainer: async () => {},
    killContainer: async () => {},
    restartContainer: async () => {},
    waitContainer: async () => ({ StatusCode: 137 }),
    logs: () =>
      toAsync([Buffer.from(`${time} stdout F one\n${time} std`), Buffer.from("out P \xff\0\n", "latin1")]),
    attachContainer: async () => sampleConsole,
    containerProcesses: async () => [sampleProcess],
    images: () => [sampleImage],
    image: () => sampleImage,
    pullImage: () => toAsync([{ Step: "done", Bytes: 0, Id: id }]),
    importImage: async () => sampleImage,
    loadImages: async () => [sampleImage],
    tagImage: async () => {},
    removeImage: async () => ({ Untagged: ["nginx:1.27"], Deleted: [id] }),
    pruneImages: async () => ({ Untagged: [], Deleted: [id] }),
    checkAuth: async () => {},
    createVolume: async () => sampleVolume,
    volumes: () => [sampleVolume],
    volume: () => sampleVolume,
    removeVolume: async () => {},
    pruneVolumes: async () => ({ VolumesDeleted: ["data"] }),
    drift: async () => [
      { Drift: "missing", Object: "link weft0", UsedBy: ["network bridge"], Expected: { up: true } },
    ],
    repair: async () => ({ Repaired: ["link weft0"], Unrepaired: [] }),
    doctor: async () => [
      {
        Code: "kernel-feature",
        Reason: "kernel-feature/test",
        Args: {},
        Subject: "nftables",
        Check: "nftables",
        Level: "ok",
        Certainty: "observed",
        Found: "there",
        Advice: "",
      },
    ],
    plan: async () => ({ Status: 201, Response: {}, Steps: [{ Step: "create", Object: "link weft0" }] }),
    events: () => toAsync([sampleEvent(1), sampleEvent(2)]),
    capture: () => toAsync([Buffer.from("packets")]),
    stats: async () => [sampleStats],
    pingNodes: async () => [
      { From: "one", To: "two", RoundTripMs: 0.42, LossPercent: 2, MTU: 1500, Problems: [] },
      { From: "two", To: "one", RoundTripMs: 0.4, MTU: 1500, Problems: [] },
    ],
    problems: async () => [],
    addWebhook: async () => {},
    webhooks: () => [sampleWebhook],
    testWebhook: async () => {},
    removeWebhook: async () => {},
    clusterDoctor: async () =>
      onTwoNodes({
        Code: "drift",
        Reason: "drift/test",
        Args: {},
        Subject: "",
        Check: "drift",
        Level: "ok",
        Certainty: "observed",
        Found: "none",
        Advice: "",
      } as const),
    clusterBundle: async () => onTwoNodes({ Section: "links" as const, Records: [{ name: "eth0" }] }),
    clusterEngines: async () =>
      onTwoNodes({
        Name: "docker",
        Socket: "/run/docker.sock",
        Version: "28.5.2",
        Tested: true,
        Problems: [] as string[],
      } as const),
    capacity: async () => sampleCapacity,
    clusterCapacity: async () => [{ Node: "east", Items: [sampleCapacity] }],
    diskUsage: async () => onTwoNodes({ Kind: "volume", Name: "data", Bytes: 5e6 }),
    prune: async () => onTwoNodes({ Images: ["app:1"], FreedBytes: 5e6 }),
    clusterStats: async () => onTwoNodes(sampleStats),
    clusterContainers: async () => onTwoNodes(sampleSummary),
    metrics: async () => "# TYPE up gauge\nup 1\n",
    backup: () => toAsync([Buffer.from("store")]),
    init: async () => ({ ClusterId: sampleCluster.Id, NodeId: id }),
    join: async () => ({ ClusterId: sampleCluster.Id, NodeId: id }),
    leave: async () => {},
    inspect: async () => sampleCluster,
    update: async () => {},
    joinToken: async () => ({ Token: sampleToken, Manager: "192.0.2.1:2377" }),
    keys: async () => ({
      Keys: [{ Id: "0123456789ab", Use: "send" }],
      Changed: sampleCluster.Created,
      Lagging: ["host2"],
    }),
    rotateKeys: async () => {},
    rotateCa: async () => {},
    nodes: async () => [sampleNode],
    node: async () => sampleNode,
    backupCluster: async () => Readable.from([Buffer.from("records")]),
    restoreCluster: async () => ({ ClusterId: id, NodeId: id }),
    updateNode: async () => {},
    removeNode: async () => {},
    createSecret: async () => ({ Id: id, Warnings: [] }),
    secrets: () => [sampleSecret],
    secret: () => sampleSecret,
    removeSecret: async () => {},
    createConfig: async () => ({ Id: id, Warnings: [] }),
    configs: () => [sampleConfig],
    config: () => ({ ...sampleConfig, Data: "aGVsbG8=" }),
    removeConfig: async () => {},
    createService: async () => ({ Id: id, Version: sampleWebService.Version, Warnings: [] }),
    services: async () => [sampleWebService],
    service: async () => sampleWebService,
    tasks: async () => [sampleTask],
    clusterTasks: async () => [sampleTask],
    async *serviceProgress(references) {
      const Services = await Promise.all(references.map((reference) => this.service(reference)));
      yield {
        Services,
        Tasks: [...(await this.clusterTasks({ service: [...references] }))],
        RemovedTasks: [],
      };
    },
    async *drainProgress() {
      yield { Replicas: [{ Replica: "web.1", State: "moved", Message: "to west" }], Done: true };
    },
    async *rebalance() {
      yield { Replicas: [{ Replica: "web.1", State: "moved", Message: "from west to east" }], Done: true };
    },
    async *serviceLogs() {
      yield { Task: sampleTask.Name, Node: "east", Time: time, Stream: "stdout", Text: "hello" };
    },
    updateService: async () => ({ Id: sampleWebService.Id, Version: sampleWebService.Version, Warnings: [] }),
    restartService: async () => ({ Id: id, Version: sampleWebService.Version, Warnings: [] }),
    triggerService: async () => ({ Id: id, Version: sampleWebService.Version, Warnings: [] }),
    runService: async () => ({ Task: id }),
    rollbackService: async () => ({ Id: id, Version: sampleWebService.Version, Warnings: [] }),
    clusterVolumes: async () => [
      {
        Node: "node2",
        Items: [
          {
            Name: "data",
            Labels: {},
            Engine: "docker",
            Status: "present",
            UsedBy: ["db.1.0123456789ab", "db.1.ba9876543210"],
            BoundTo: ["db.1"],
          },
        ],
      },
    ],
    exportVolume: async () => ({ peer: "volume data on node2", take: (connection) => connection.end() }),
    importVolume: async () => ({ peer: "volume data on node2", take: (connection) => connection.end() }),
    removeNodeVolume: async () => {},
    moveVolume: async (name, To) =>
      toAsync([{ State: "done" as const, Message: "", Volumes: [name], Services: [], From: "node2", To }]),
    volumeMoves: () => [],
    cancelVolumeMove: async () => ({
      State: "canceled",
      Message: "",
      Volumes: ["data"],
      Services: [],
      From: "node2",
      To: "node3",
    }),
    releaseVolume: async () => ({ Node: "node2", Copies: [], ReleasedCopies: ["node2"] }),
    removeService: async () => {},
    deployStack: async () => [{ Kind: "service", Name: "app_web", Action: "created", Version: 1 }],
    rollbackStack: async () => [],
    stacks: () => [{ Name: "app", Services: 1, Live: sampleDeploy, Latest: sampleDeploy }],
    stackHistory: () => [sampleDeploy],
    async *deployProgress() {
      yield { Deploy: sampleDeploy, Services: [], Tasks: [], RemovedTasks: [], EarlierJobs: [] };
    },
    cancelDeploy: async () => ({ ...sampleDeploy, State: "canceled" }),
    removeStack: async () => [{ Kind: "service", Name: "app_web", Action: "removed" }],
    engines: async () => [
      { Name: "docker", Socket: "/var/run/docker.sock", Version: "28.5.2", Tested: true, Problems: [] },
    ],
    imageSource: async () => ({ Ship: true, InRegistry: false, Warnings: [] }),
    lookUpImage: async () => ({ Layers: [], Configs: [] }),
    uploadImage: () => ({ peer: "east", take: (connection) => connection.end() }),
    containerStream: (name) => ({ peer: `sandbox ${name}`, take: (connection) => connection.end() }),
    taskStream: async () => ({
      peer: `task ${sampleTask.Name} on east`,
      take: (connection) => connection.end(),
    }),
    addEngine: async () => ({ Changes: [], Warnings: [] }),
    removeEngine: async () => ({ Changes: [], Warnings: [] }),
    createAttachment: async () => ({ ...sampleEndpoint, DnsSearch: [] }),
    removeAttachment: async () => {},
    trace: async () => sampleTrace,
    async *traceInbound() {
      yield { Watching: ["east", "west"] };
      yield { Trace: sampleTrace };
    },
    applyPolicies: async ({ Policies }) => ({
      ...emptyReport,
      Changes: Policies.map(({ name }) => ({ Name: name, Action: "created" })),
    }),
    policies: () => [samplePolicy],
    policy: () => samplePolicy,
    removePolicies: async (names) => ({
      ...emptyReport,
      Changes: names.map((Name) => ({ Name, Action: "removed" })),
    }),
    matrix: async () => ({
      Groups: [
        { Kind: "containers", Members: ["api"] },
        { Kind: "containers", Members: ["db"] },
        { Kind: "external", Members: ["outside"] },
      ],
      Ports: [
        [["all"], ["5432", "53/udp"], ["all"]],
        [["all"], [], ["all"]],
        [["all"], [], null],
      ],
      Warnings: [],
    }),
    flows: () => toAsync([sampleFlow]),
  };
  const all = recorded({ ...samples, ...overrides }, calls);
  const service = {
    host: all,
    networks: all,
    policies: all,
    containers: all,
    images: all,
    shipping: all,
    volumes: all,
    volumeData: all,
    cluster: all,
    secrets: { create: all.createSecret, list: all.secrets, inspect: all.secret, remove: all.removeSecret },
    configs: { create: all.createConfig, list: all.configs, inspect: all.config, remove: all.removeConfig },
    services: all,
    channels: all,
    engines: all,
    explain: all,
    disk: all,
    webhooks: { add: all.addWebhook, list: all.webhooks, test: all.testWebhook, remove: all.removeWebhook },
    checkOwner: () => {},
  };
  return { service, calls };
}

export async function* toAsync<T>(items: Iterable<T>): AsyncGenerator<T> {
  yield* items;
}

function recorded(service: AllOperations, calls: Call[]): AllOperations {
  return new Proxy(service, {
    get(target, name: keyof AllOperations) {
      const method = target[name];
      if (name === "requireUpgraded") return method; // precedes most changes, and isn't one
      return (...args: unknown[]) => {
        calls.push([name, ...args.filter((value) => !(value instanceof AbortSignal)).map(withoutSignal)]);
        return Reflect.apply(method, target, args);
      };
    },
  });
}

function withoutSignal(value: unknown): unknown {
  if (typeof value !== "object" || value === null || !("signal" in value)) return value;
  if (!(value.signal instanceof AbortSignal)) return value;
  const { signal: _, ...rest } = value;
  return rest;
}

export async function collectAll<T>(stream: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of stream) items.push(item);
  return items;
}

/** A dual-stack endpoint. */
export const sampleEndpoint: ContainerEndpoint = {
  NetworkID: "2e".repeat(32),
  EndpointID: "3d".repeat(32),
  Gateway: "10.55.0.1",
  IPAddress: "10.55.0.50",
  IPPrefixLen: 24,
  IPv6Gateway: "fd00::1",
  GlobalIPv6Address: "fd00::32",
  GlobalIPv6PrefixLen: 64,
  MacAddress: "02:11:22:33:44:66",
  Interface: "eth0",
  Aliases: [],
  DNSNames: [],
  GwPriority: 0,
  DriverOpts: {},
};

const Inodes = { Used: 1000, Available: 9000 };
export const sampleCapacity = {
  Memory: { Used: 1e9, Available: 3e9 },
  Disks: [
    { Path: "/var/lib/weft", Bytes: { Used: 4e9, Available: 36e9 }, Inodes },
    { Path: "/var/lib/docker", Bytes: { Used: 60e9, Available: 40e9 }, Inodes },
  ],
};

const sampleStats = {
  ...{ CpuLimit: 0.5, MemoryLimitBytes: 64_000_000 },
  ...{ Name: "web", Read: "2026-01-01T00:00:00.000Z", CpuSeconds: 2, MemoryBytes: 5_000_000, Pids: 3 },
  ...{ RxBytes: 1500, RxPackets: 10, TxBytes: 2_500_000, TxPackets: 20 },
};

function onTwoNodes<Item>(item: Item) {
  return ["one", "two"].map((Node) => ({ Node, Items: [item] }));
}

export const sampleWebhook = {
  Name: "chat",
  Heartbeat: false,
  Created: time,
  Pending: 1,
  Failure: "HTTP status 503",
};

/** Builds an entry of the list of problems. */
export function sampleProblem(Reason, Subject = "", fields = {}) {
  const finding = findingOf(Reason, Subject, {}, ["problem", "found"]);
  return { ...finding, Since: "2100-01-01T00:00:00.000Z", Nodes: ["east"], Services: [], ...fields };
}
