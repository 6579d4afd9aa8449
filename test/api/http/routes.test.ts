import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { z } from "zod";
import { logLinesOf, type WeftClient } from "../../../src/api/client/index.ts";
import { routes } from "../../../src/api/http/routes/index.ts";
import {
  Attach,
  AttachResult,
  Capacity,
  Cluster,
  ClusterKeys,
  ClusterMembership,
  Container,
  ContainerConsole,
  ContainerCreate,
  ContainerProcess,
  ContainerStats,
  ContainerSummary,
  Created,
  Deploy,
  DeployProgress,
  DriftItem,
  Engine,
  EngineChanges,
  Event,
  Exposure,
  Finding,
  FlowReport,
  Image,
  ImageRemoval,
  InboundTraceProgress,
  Info,
  JoinToken,
  MoveProgress,
  Network,
  NetworkConnect,
  Node,
  NodeBundle,
  NodeCapacity,
  NodeContainers,
  NodeDiskUsers,
  NodeEngines,
  NodeFindings,
  NodePing,
  NodePruned,
  NodeStats,
  OpenApiDocument,
  Plan,
  PolicyInfo,
  PolicyMatrix,
  PolicyReport,
  PruneReport,
  PullProgress,
  RepairReport,
  Secret,
  Service,
  ServiceChange,
  ServiceProgress,
  ServiceRunTask,
  Stack,
  StackChange,
  Task,
  TaskOutput,
  Trace,
  Version,
  Volume,
  VolumeRelease,
  VolumeRemoval,
  WaitResult,
} from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import {
  type Call,
  collectAll,
  fakeService,
  sampleEvent,
  sampleToken,
  sampleWebhook,
  sampleWebService,
} from "../fake-service.ts";
import { type LogLine, rawRequest, type TestServer, withServer } from "../http-fixture.ts";

interface Case {
  readonly operation: string;
  readonly ask: (client: WeftClient) => Promise<unknown>;
  readonly call?: Call;
  readonly response?: z.ZodType;
}

const credentials = { Registry: "docker.io", Username: "me", Password: "mine" };

const networkDefaults = {
  Driver: "bridge",
  EnableIPv4: true,
  EnableIPv6: false,
  Internal: false,
  Attachable: false,
  ConfigOnly: false,
};

const attach = { Container: "ad42", Name: "web", Netns: "/run/netns/web", Endpoint: { Network: "front" } };

const denyAll = { name: "db", network: "app", select: {}, ingress: [] };

const cases: readonly Case[] = [
  { operation: "ping", ask: (client) => client.ping() },
  { operation: "openapi", ask: (client) => client.openapi(), response: OpenApiDocument },
  { operation: "version", ask: (client) => client.version(), call: ["version"], response: Version },
  { operation: "info", ask: (client) => client.info(), call: ["info"], response: Info },
  {
    operation: "createNetwork",
    ask: (client) => client.createNetwork({ Name: "web", Labels: { a: "b" } }),
    call: ["createNetwork", { Name: "web", ...networkDefaults, Labels: { a: "b" } }],
    response: Created,
  },
  {
    operation: "networks",
    ask: (client) => client.networks(),
    call: ["networks", {}],
    response: Network.array(),
  },
  {
    operation: "networks",
    ask: (client) => client.networks({ filters: { label: ["a=ü&b", "c"] } }),
    call: ["networks", { label: ["a=ü&b", "c"] }],
  },
  {
    operation: "network",
    ask: (client) => client.network("we/b %2F?#ü"),
    call: ["network", "we/b %2F?#ü", { verbose: false }],
    response: Network,
  },
  {
    operation: "network",
    ask: (client) => client.network("web", { verbose: true }),
    call: ["network", "web", { verbose: true }],
  },
  {
    operation: "removeNetwork",
    ask: (client) => client.removeNetwork("web"),
    call: ["removeNetwork", "web", { force: false }],
  },
  {
    operation: "pruneNetworks",
    ask: (client) => client.pruneNetworks({ filters: { until: ["1h"] } }),
    call: ["pruneNetworks", { until: ["1h"] }],
    response: PruneReport,
  },
  {
    operation: "connect",
    ask: (client) => client.connect("web", { Container: "db", Aliases: ["a"], GwPriority: -3 }),
    call: ["connect", "web", { Container: "db", Aliases: ["a"], GwPriority: -3 }],
  },
  {
    operation: "disconnect",
    ask: (client) => client.disconnect("web", { Container: "db" }),
    call: ["disconnect", "web", { Container: "db", Force: false }],
  },
  {
    operation: "exposeNetwork",
    ask: (client) => client.exposeNetwork("web"),
    call: ["exposeNetwork", "web"],
    response: Exposure,
  },
  {
    operation: "unexposeNetwork",
    ask: (client) => client.unexposeNetwork("web"),
    call: ["unexposeNetwork", "web"],
  },
  {
    operation: "createContainer",
    ask: (client) => client.createContainer({ Name: "db", Command: { Args: ["a"] } }, { start: true }),
    call: [
      "createContainer",
      ContainerCreate.parse({ Name: "db", Command: { Args: ["a"] } }),
      { start: true },
    ],
    response: Created,
  },
  {
    operation: "containers",
    ask: (client) => client.containers({ all: true, filters: { name: ["d"] } }),
    call: ["containers", { name: ["d"] }, { all: true }],
    response: ContainerSummary.array(),
  },
  {
    operation: "container",
    ask: (client) => client.container("db"),
    call: ["container", "db"],
    response: Container,
  },
  {
    operation: "removeContainer",
    ask: (client) => client.removeContainer("db", { force: true }),
    call: ["removeContainer", "db", { force: true }],
  },
  {
    operation: "startContainer",
    ask: (client) => client.startContainer("db"),
    call: ["startContainer", "db"],
  },
  {
    operation: "stopContainer",
    ask: (client) => client.stopContainer("db"),
    call: ["stopContainer", "db", { timeout: undefined }],
  },
  {
    operation: "stopContainer",
    ask: (client) => client.stopContainer("db", { timeout: 0 }),
    call: ["stopContainer", "db", { timeout: 0 }],
  },
  {
    operation: "killContainer",
    ask: (client) => client.killContainer("db"),
    call: ["killContainer", "db", { signal: "SIGKILL" }],
  },
  {
    operation: "killContainer",
    ask: (client) => client.killContainer("db", { signal: "SIGRTMIN+3" }),
    call: ["killContainer", "db", { signal: "SIGRTMIN+3" }],
  },
  {
    operation: "restartContainer",
    ask: (client) => client.restartContainer("db", { timeout: 3 }),
    call: ["restartContainer", "db", { timeout: 3 }],
  },
  {
    operation: "waitContainer",
    ask: (client) => client.waitContainer("db"),
    call: ["waitContainer", "db", { start: false }],
    response: WaitResult,
  },
  {
    operation: "waitContainer",
    ask: (client) => client.waitContainer("db", { start: true }),
    call: ["waitContainer", "db", { start: true }],
    response: WaitResult,
  },
  {
    operation: "attachContainer",
    ask: (client) => client.attachContainer("db"),
    call: ["attachContainer", "db"],
    response: ContainerConsole,
  },
  {
    operation: "containerProcesses",
    ask: (client) => client.containerProcesses("db"),
    call: ["containerProcesses", "db"],
    response: ContainerProcess.array(),
  },
  {
    operation: "logs",
    ask: async (client) => {
      const lines = await collectAll(logLinesOf(client.logs("db", { tail: 5, since: "10", follow: true })));
      assert.deepEqual(
        lines.map(({ stream, text }) => [stream, Buffer.from(text).toString("latin1")]),
        [
          ["stdout", "one\n"],
          ["stdout", "\xff\0"],
        ],
      );
    },
    call: ["logs", "db", { tail: 5, since: "10", follow: true }],
  },
  {
    operation: "logs",
    ask: (client) => collectAll(client.logs("db")),
    call: ["logs", "db", { follow: false }],
  },
  {
    operation: "initCluster",
    ask: (client) => client.initCluster({ AdvertiseAddr: "192.0.2.1" }),
    call: [
      "init",
      { AdvertiseAddr: "192.0.2.1", DataPathPort: 4789, GossipPort: 7946, DefaultAddrPools: [] },
    ],
    response: ClusterMembership,
  },
  {
    operation: "joinCluster",
    ask: (client) => client.joinCluster({ Token: sampleToken, Manager: "[fd00::1]:2377" }),
    call: ["join", { Token: sampleToken, Manager: "[fd00::1]:2377" }],
    response: ClusterMembership,
  },
  {
    operation: "leaveCluster",
    ask: (client) => client.leaveCluster({ force: true }),
    call: ["leave", { force: true }],
  },
  { operation: "cluster", ask: (client) => client.cluster(), call: ["inspect"], response: Cluster },
  {
    operation: "updateCluster",
    ask: (client) => client.updateCluster({ CertificateExpiry: 3600 }),
    call: ["update", { CertificateExpiry: 3600 }],
  },
  { operation: "clusterKeys", ask: (client) => client.clusterKeys(), call: ["keys"], response: ClusterKeys },
  { operation: "rotateClusterKeys", ask: (client) => client.rotateClusterKeys(), call: ["rotateKeys"] },
  {
    operation: "engines",
    ask: (client) => client.engines(),
    call: ["engines"],
    response: Engine.array(),
  },
  {
    operation: "addEngine",
    ask: (client) => client.addEngine({ Name: "docker" }),
    call: ["addEngine", { Name: "docker" }],
    response: EngineChanges,
  },
  {
    operation: "removeEngine",
    ask: (client) => client.removeEngine("docker"),
    call: ["removeEngine", "docker", { force: false }],
    response: EngineChanges,
  },
  {
    operation: "createAttachment",
    ask: (client) => client.createAttachment(attach),
    call: ["createAttachment", Attach.parse(attach)],
    response: AttachResult,
  },
  {
    operation: "removeAttachment",
    ask: (client) => client.removeAttachment({ Container: "ad42", Interface: "eth0" }),
    call: ["removeAttachment", { Container: "ad42", Interface: "eth0" }],
  },
  { operation: "rotateClusterCa", ask: (client) => client.rotateClusterCa(), call: ["rotateCa"] },
  {
    operation: "joinToken",
    ask: (client) => client.joinToken({ role: "manager", rotate: true }),
    call: ["joinToken", "manager", { rotate: true }],
    response: JoinToken,
  },
  {
    operation: "nodes",
    ask: (client) => client.nodes({ filters: { role: ["worker"] } }),
    call: ["nodes", { role: ["worker"] }],
    response: Node.array(),
  },
  { operation: "node", ask: (client) => client.node("self"), call: ["node", "self"], response: Node },
  {
    operation: "updateNode",
    ask: (client) => client.updateNode("east", { Availability: "drain", RemovedLabels: ["a"] }),
    call: ["updateNode", "east", { Availability: "drain", RemovedLabels: ["a"] }],
  },
  {
    operation: "removeNode",
    ask: (client) => client.removeNode("east"),
    call: ["removeNode", "east", { force: false }],
  },
  { operation: "drift", ask: (client) => client.drift(), call: ["drift"], response: DriftItem.array() },
  { operation: "repair", ask: (client) => client.repair(), call: ["repair"], response: RepairReport },
  { operation: "doctor", ask: (client) => client.doctor(), call: ["doctor"], response: Finding.array() },
  {
    operation: "plan",
    ask: (client) => client.plan({ Method: "DELETE", Path: "/v1/networks/web" }),
    call: ["plan", { Method: "DELETE", Path: "/v1/networks/web" }],
    response: Plan,
  },
  {
    operation: "events",
    ask: async (client) => {
      const events = await collectAll(client.events({ since: "7", until: "2026-11-21T17:00:00Z" }));
      assert.deepEqual(events, [sampleEvent(1), sampleEvent(2)]);
      return events;
    },
    call: ["events", { since: "7", until: "2026-11-21T17:00:00Z", filters: {} }],
    response: Event.array(),
  },
  {
    operation: "trace",
    ask: (client) => client.trace({ From: "web", To: "db" }),
    call: ["trace", { From: "web", To: "db", Protocol: "tcp", IPv6: false, Verbose: false }],
    response: Trace,
  },
  {
    operation: "traceInbound",
    ask: (client) => collectAll(client.traceInbound({ Port: 8080 })),
    call: ["traceInbound", { Port: 8080, Protocol: "tcp", WaitSeconds: 60, Verbose: false }],
    response: InboundTraceProgress.array(),
  },
  {
    operation: "capture",
    ask: (client) => collectAll(client.capture("web", { port: 80 })),
    call: ["capture", "web", { port: 80 }],
  },
  { operation: "capacity", ask: (client) => client.capacity(), call: ["capacity"], response: Capacity },
  {
    operation: "clusterCapacity",
    ask: (client) => client.clusterCapacity(),
    call: ["clusterCapacity"],
    response: NodeCapacity.array(),
  },
  {
    operation: "diskUsage",
    ask: (client) => client.diskUsage(),
    call: ["diskUsage"],
    response: NodeDiskUsers.array(),
  },
  { operation: "prune", ask: (client) => client.prune(), call: ["prune"], response: NodePruned.array() },
  { operation: "stats", ask: (client) => client.stats(), call: ["stats"], response: ContainerStats.array() },
  {
    operation: "pingNodes",
    ask: (client) => client.pingNodes(),
    call: ["pingNodes"],
    response: NodePing.array(),
  },
  {
    operation: "clusterDoctor",
    ask: (client) => client.clusterDoctor(),
    call: ["clusterDoctor"],
    response: NodeFindings.array(),
  },
  {
    operation: "clusterBundle",
    ask: (client) => client.clusterBundle(),
    call: ["clusterBundle"],
    response: NodeBundle.array(),
  },
  {
    operation: "clusterEngines",
    ask: (client) => client.clusterEngines(),
    call: ["clusterEngines"],
    response: NodeEngines.array(),
  },
  {
    operation: "clusterStats",
    ask: (client) => client.clusterStats(),
    call: ["clusterStats"],
    response: NodeStats.array(),
  },
  {
    operation: "clusterContainers",
    ask: (client) => client.clusterContainers({ all: true, filters: { name: ["db"] } }),
    call: ["clusterContainers", { name: ["db"] }, { all: true }],
    response: NodeContainers.array(),
  },
  {
    operation: "backup",
    ask: async (client) => assert.equal(Buffer.concat(await collectAll(client.backup())).toString(), "store"),
    call: ["backup"],
  },
  {
    operation: "metrics",
    ask: async (client) => assert.equal(await client.metrics(), "# TYPE up gauge\nup 1\n"),
    call: ["metrics"],
  },
  {
    operation: "backupCluster",
    ask: (client) => collectAll(client.backupCluster()),
    call: ["backupCluster"],
  },
  {
    operation: "restoreCluster",
    ask: (client) => client.restoreCluster({ Backup: "AA==" }),
    call: ["restoreCluster", { Backup: "AA==" }],
    response: ClusterMembership,
  },
  {
    operation: "createService",
    ask: (client) => client.createService(sampleWebService.Spec),
    call: ["createService", sampleWebService.Spec],
    response: ServiceChange,
  },
  {
    operation: "services",
    ask: (client) => client.services({ filters: { mode: ["global"] } }),
    call: ["services", { mode: ["global"] }],
    response: Service.array(),
  },
  {
    operation: "service",
    ask: (client) => client.service("web"),
    call: ["service", "web"],
    response: Service,
  },
  {
    operation: "clusterTasks",
    ask: (client) => client.clusterTasks({ filters: { node: ["east"] } }),
    call: ["clusterTasks", { node: ["east"] }],
    response: Task.array(),
  },
  {
    operation: "tasks",
    ask: (client) => client.tasks("web"),
    call: ["tasks", "web"],
    response: Task.array(),
  },
  {
    operation: "serviceProgress",
    ask: (client) => collectAll(client.serviceProgress({ Services: ["web"] })),
    call: ["serviceProgress", ["web"]],
    response: ServiceProgress.array(),
  },
  {
    operation: "serviceLogs",
    ask: (client) => collectAll(client.serviceLogs("web", { tail: 3, since: "1m", follow: true })),
    call: ["serviceLogs", "web", { tail: 3, since: "1m", follow: true }],
    response: TaskOutput.array(),
  },
  {
    operation: "updateService",
    ask: (client) => client.updateService("web", sampleWebService.Spec, { version: 7 }),
    call: ["updateService", "web", sampleWebService.Spec, 7],
  },
  {
    operation: "drainProgress",
    ask: (client) => collectAll(client.drainProgress("east")),
    call: ["drainProgress", "east"],
    response: MoveProgress.array(),
  },
  {
    operation: "rebalance",
    ask: (client) => collectAll(client.rebalance()),
    call: ["rebalance"],
    response: MoveProgress.array(),
  },
  {
    operation: "rollbackService",
    ask: (client) => client.rollbackService("web"),
    call: ["rollbackService", "web", { abandonData: false, takeRoutes: false }],
  },
  {
    operation: "restartService",
    ask: (client) => client.restartService("web", { abandonData: true }),
    call: ["restartService", "web", { abandonData: true, freeDisk: false }],
  },
  {
    operation: "triggerService",
    ask: (client) => client.triggerService("web", { abandonData: true }),
    call: ["triggerService", "web", { abandonData: true }],
  },
  {
    operation: "runService",
    ask: (client) => client.runService("web", { Args: ["ls"] }),
    call: ["runService", "web", { Args: ["ls"], Env: [] }],
    response: ServiceRunTask,
  },
  {
    operation: "removeService",
    ask: (client) => client.removeService("web"),
    call: ["removeService", "web"],
  },
  {
    operation: "deployStack",
    ask: (client) => client.deployStack("app", { Services: [] }),
    call: [
      "deployStack",
      "app",
      {
        Networks: [],
        Secrets: [],
        Configs: [],
        Policies: [],
        Services: [],
        RelativeMounts: [],
        Dependencies: [],
        Prune: false,
      },
    ],
    response: StackChange.array(),
  },
  {
    operation: "applyPolicies",
    ask: (client) => client.applyPolicies({ Policies: [denyAll] }),
    call: ["applyPolicies", { Policies: [denyAll], DryRun: false }],
    response: PolicyReport,
  },
  {
    operation: "policies",
    ask: (client) => client.policies({ filters: { network: ["app"] } }),
    call: ["policies", { network: ["app"] }],
    response: PolicyInfo.array(),
  },
  { operation: "policy", ask: (client) => client.policy("db"), call: ["policy", "db"], response: PolicyInfo },
  {
    operation: "removePolicies",
    ask: (client) => client.removePolicies({ Names: ["db"] }),
    call: ["removePolicies", ["db"]],
    response: PolicyReport,
  },
  {
    operation: "policyMatrix",
    ask: (client) => client.policyMatrix("app"),
    call: ["matrix", "app"],
    response: PolicyMatrix,
  },
  {
    operation: "flows",
    ask: async (client) => (await client.flows({ denied: true, port: "53/udp" }).next()).value,
    call: ["flows", { follow: false, denied: true, port: "53/udp" }],
    response: FlowReport,
  },
  {
    operation: "rollbackStack",
    ask: (client) => client.rollbackStack("app", { DryRun: true }),
    call: ["rollbackStack", "app", { DryRun: true }],
    response: StackChange.array(),
  },
  { operation: "stacks", ask: (client) => client.stacks(), call: ["stacks"], response: Stack.array() },
  {
    operation: "stackHistory",
    ask: (client) => client.stackHistory("app"),
    call: ["stackHistory", "app"],
    response: Deploy.array(),
  },
  {
    operation: "deployProgress",
    ask: (client) => collectAll(client.deployProgress("app", { deploy: 7 })),
    call: ["deployProgress", "app", 7],
    response: DeployProgress.array(),
  },
  {
    operation: "cancelDeploy",
    ask: (client) => client.cancelDeploy("app"),
    call: ["cancelDeploy", "app"],
    response: Deploy,
  },
  {
    operation: "removeStack",
    ask: (client) => client.removeStack("app"),
    call: ["removeStack", "app"],
    response: StackChange.array(),
  },
  {
    operation: "images",
    ask: (client) => client.images({ filters: { label: ["a"] } }),
    call: ["images", { label: ["a"] }],
    response: Image.array(),
  },
  {
    operation: "image",
    ask: (client) => client.image("org/app:1"),
    call: ["image", "org/app:1"],
    response: Image,
  },
  {
    operation: "pullImage",
    ask: (client) => collectAll(client.pullImage({ Name: "nginx" })),
    call: ["pullImage", { Name: "nginx", IfMissing: false }],
    response: PullProgress.array(),
  },
  {
    operation: "importImage",
    ask: (client) => client.importImage({ Path: "/box.tar", Name: "box" }),
    call: ["importImage", { Path: "/box.tar", Name: "box" }],
    response: Image,
  },
  {
    operation: "loadImages",
    ask: (client) => client.loadImages({ Path: "/box.tar" }),
    call: ["loadImages", { Path: "/box.tar" }],
    response: Image.array(),
  },
  {
    operation: "tagImage",
    ask: (client) => client.tagImage("org/app:1", { name: "app:2" }),
    call: ["tagImage", "org/app:1", "app:2"],
  },
  {
    operation: "removeImage",
    ask: (client) => client.removeImage("org/app:1", { force: true }),
    call: ["removeImage", "org/app:1", { force: true }],
    response: ImageRemoval,
  },
  {
    operation: "pruneImages",
    ask: (client) => client.pruneImages({ all: true }),
    call: ["pruneImages", { all: true }],
    response: ImageRemoval,
  },
  {
    operation: "checkAuth",
    ask: (client) => client.checkAuth(credentials),
    call: ["checkAuth", credentials],
  },
  {
    operation: "createVolume",
    ask: (client) => client.createVolume({ Name: "data" }),
    call: ["createVolume", { Name: "data", Labels: {}, Options: {} }],
    response: Volume,
  },
  {
    operation: "volumes",
    ask: (client) => client.volumes({ filters: { label: ["a"] } }),
    call: ["volumes", { label: ["a"] }],
    response: Volume.array(),
  },
  { operation: "volume", ask: (client) => client.volume("data"), call: ["volume", "data"], response: Volume },
  { operation: "removeVolume", ask: (client) => client.removeVolume("data"), call: ["removeVolume", "data"] },
  { operation: "clusterVolumes", ask: (client) => client.clusterVolumes(), call: ["clusterVolumes", {}] },
  {
    operation: "exportVolume",
    ask: async (client) => (await client.exportVolume("data", { node: "node2" })).destroy(),
    call: ["exportVolume", "data", "node2"],
  },
  {
    operation: "importVolume",
    ask: async (client) => (await client.importVolume("data", { node: "node2" })).destroy(),
    call: ["importVolume", "data", "node2"],
  },
  {
    operation: "removeNodeVolume",
    ask: (client) => client.removeNodeVolume("data", { Node: "node2" }),
    call: ["removeNodeVolume", "data", { Node: "node2" }],
  },
  {
    operation: "moveVolume",
    ask: (client) => collectAll(client.moveVolume("data", { Node: "node2" })),
    call: ["moveVolume", "data", "node2"],
  },
  { operation: "volumeMoves", ask: (client) => client.volumeMoves(), call: ["volumeMoves"] },
  {
    operation: "cancelVolumeMove",
    ask: (client) => client.cancelVolumeMove({ volume: "data" }),
    call: ["cancelVolumeMove", "data"],
  },
  {
    operation: "releaseVolume",
    ask: (client) => client.releaseVolume("data", { node: "node2", force: true }),
    call: ["releaseVolume", "data", { node: "node2", force: true }],
    response: VolumeRelease,
  },
  {
    operation: "pruneVolumes",
    ask: (client) => client.pruneVolumes({ all: true, filters: { label: ["a"] } }),
    call: ["pruneVolumes", { label: ["a"] }],
    response: VolumeRemoval,
  },
  {
    operation: "createSecret",
    ask: (client) => client.createSecret({ Name: "password", Data: "AA==" }),
    call: ["createSecret", { Name: "password", Labels: {}, Data: "AA==" }],
    response: Created,
  },
  { operation: "problems", ask: (client) => client.problems(), call: ["problems"], answer: [] },
  {
    operation: "addWebhook",
    ask: (client) => client.addWebhook({ Name: "chat", Url: "http://localhost/hook" }),
    call: ["addWebhook", { Name: "chat", Url: "http://localhost/hook", Heartbeat: false }],
  },
  { operation: "webhooks", ask: (client) => client.webhooks(), call: ["webhooks"], answer: [sampleWebhook] },
  { operation: "testWebhook", ask: (client) => client.testWebhook("chat"), call: ["testWebhook", "chat"] },
  {
    operation: "removeWebhook",
    ask: (client) => client.removeWebhook("chat"),
    call: ["removeWebhook", "chat"],
  },
  {
    operation: "secrets",
    ask: (client) => client.secrets({ filters: { label: ["a"] } }),
    call: ["secrets", { label: ["a"] }],
    response: Secret.array(),
  },
  {
    operation: "secret",
    ask: (client) => client.secret("password"),
    call: ["secret", "password"],
    response: Secret,
  },
  {
    operation: "removeSecret",
    ask: (client) => client.removeSecret("password"),
    call: ["removeSecret", "password"],
  },
  {
    operation: "createConfig",
    ask: (client) => client.createConfig({ Name: "site", Data: "AA==" }),
    call: ["createConfig", { Name: "site", Labels: {}, Data: "AA==" }],
    response: Created,
  },
  {
    operation: "configs",
    ask: (client) => client.configs({ filters: { label: ["a"] } }),
    call: ["configs", { label: ["a"] }],
    response: Secret.array(),
  },
  { operation: "config", ask: (client) => client.config("site"), call: ["config", "site"], response: Secret },
  { operation: "removeConfig", ask: (client) => client.removeConfig("site"), call: ["removeConfig", "site"] },
  {
    operation: "containerStream",
    ask: async (client) => (await client.containerStream("db")).close(),
    call: ["containerStream", "db"],
  },
  {
    operation: "imageSource",
    ask: (client) => client.imageSource({ Name: "app", Id: "1", Origin: "local" }),
    call: ["imageSource", { Name: "app", Id: "1", Origin: "local" }],
  },
  {
    operation: "lookUpImage",
    ask: (client) => client.lookUpImage({ Layers: [] }),
    call: ["lookUpImage", { Layers: [] }],
  },
  {
    operation: "uploadImage",
    ask: async (client) => void (await client.uploadImage()).destroy(),
    call: ["uploadImage"],
  },
  {
    operation: "taskStream",
    ask: async (client) => (await client.taskStream("web.1")).close(),
    call: ["taskStream", "web.1"],
  },
];

describe("API routes", () => {
  for (const { operation, ask: rawRequest, call, response } of cases)
    it(`${operation} calls ${call === undefined ? "nothing" : JSON.stringify(call)}`, async () => {
      const { service, calls } = fakeService();
      await withServer(service, async ({ client, log }) => {
        const result = await rawRequest(client);
        if (response !== undefined) response.parse(result);
        assert.deepEqual(calls, call === undefined ? [] : [call]);
        assert.deepEqual(
          log.filter(({ level }) => level === "error"),
          [],
        );
      });
    });

  it("has a test case for every route", () => {
    const covered = new Set(cases.map(({ operation }) => operation));
    const untested = routes.map(({ operation }) => operation).filter((operation) => !covered.has(operation));
    assert.deepEqual(untested, []);
  });

  it("records the outcome and duration of instrumented operations only", async () => {
    const { service } = fakeService({
      removeNetwork: () => Promise.reject(new WeftError("NETWORK_NOT_FOUND", "network web not found")),
      repair: () => Promise.reject(new TypeError("x is not a function")),
    });
    const observed: string[] = [];
    const observe = (operation: string, outcome: string, seconds: number) =>
      void observed.push(`${operation} ${outcome} ${seconds >= 0}`);
    const test = async ({ client }: TestServer) => {
      await client.network("web");
      await client.startContainer("db");
      await client.removeNetwork("web").catch(() => {});
      await client.repair().catch(() => {});
      await Promise.all([client.info(), client.networks(), client.waitContainer("db"), client.metrics()]);
    };
    await withServer(service, test, { observe });
    assert.deepEqual(observed, [
      "network ok true",
      "startContainer ok true",
      "removeNetwork NETWORK_NOT_FOUND true",
      "repair INTERNAL true",
    ]);
  });

  it("doesn't log join tokens", async () => {
    const logs: LogLine[][] = [];
    await withServer(fakeService().service, async ({ client, log }) => {
      logs.push(log);
      await client.joinCluster({ Token: sampleToken, Manager: "192.0.2.1" });
      await client.joinToken({ role: "worker" });
    });
    const paths = logs.flat().flatMap(({ fields }) => fields.path ?? []);
    assert.deepEqual(paths, ["/v1/cluster/join", "/v1/cluster/join-token"]);
    assert.ok(!JSON.stringify(logs).includes(sampleToken));
  });

  it("accepts all supported forms of a boolean query parameter", async () => {
    const { service, calls } = fakeService();
    await withServer(service, async ({ socketPath }) => {
      for (const param of ["verbose", "verbose=", "verbose=1", "verbose=true", "verbose=0", "verbose=false"])
        assert.equal((await rawRequest(socketPath, "GET", `/v1/networks/web?${param}`)).status, 200);
    });
    const verbose = calls.map(([, , options]) => (options as { verbose: boolean }).verbose); // network() options
    assert.deepEqual(verbose, [true, true, true, true, false, false]);
  });

  it("accepts `tail=all`", async () => {
    const { service, calls } = fakeService();
    await withServer(service, async ({ socketPath }) => {
      await rawRequest(socketPath, "GET", "/v1/containers/db/logs?tail=all");
      assert.deepEqual(calls, [["logs", "db", { tail: undefined, follow: false }]]);
    });
  });

  it("responds with the correct status and content type", async () => {
    const { service } = fakeService();
    await withServer(service, async ({ socketPath }) => {
      const body = JSON.stringify(NetworkConnect.parse({ Container: "db" }));
      const heads: unknown[] = [];
      for (const [method, target, content] of [
        ["GET", "/v1/_ping"],
        ["POST", "/v1/networks", '{"Name":"web"}'],
        ["POST", "/v1/networks/web/connect", body],
        ["GET", "/v1/networks"],
        ["GET", "/v1/events"],
        ["GET", "/v1/store/backup"],
        ["GET", "/metrics"],
        ["HEAD", "/v1/_ping"],
        ["HEAD", "/v1/networks"],
      ] as const) {
        const { status, headers } = await rawRequest(socketPath, method, target, content);
        heads.push(`${method} ${target}: ${status} ${headers["content-type"]}`);
      }
      assert.deepEqual(heads, [
        "GET /v1/_ping: 200 text/plain; charset=utf-8",
        "POST /v1/networks: 201 application/json",
        "POST /v1/networks/web/connect: 204 undefined",
        "GET /v1/networks: 200 application/json",
        "GET /v1/events: 200 application/x-ndjson",
        "GET /v1/store/backup: 200 application/octet-stream",
        "GET /metrics: 200 text/plain; version=0.0.4; charset=utf-8",
        "HEAD /v1/_ping: 200 text/plain; charset=utf-8",
        "HEAD /v1/networks: 200 application/json",
      ]);
    });
  });
});

it("prunes named volumes only on request", () =>
  withServer(fakeService().service, async ({ client }) =>
    assert.deepEqual(await client.pruneVolumes(), { VolumesDeleted: [] }),
  ));
