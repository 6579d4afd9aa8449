import { realpathSync } from "node:fs";
import { join } from "node:path";
import type { HostService } from "../api/index.ts";
import { scarceResource } from "../api/index.ts";
import { isDiskFull, usedByOthers } from "../cluster/index.ts";
import { checkOwner, runtimeMounts } from "../containers/index.ts";
import { HostDns, HostNetworks } from "../containers/networking/index.ts";
import { VolumeFiles } from "../containers/volumes/index.ts";
import { weftVersion } from "../core/index.ts";
import { freeBytes } from "../core/store/index.ts";
import {
  clusterMetrics,
  containerStats,
  DaemonMetrics,
  HostChecks,
  HostDisk,
  HostExplain,
  HostProblems,
  HostWebhooks,
  hostCapacity,
  hostMetrics,
  type NodeProber,
  networkState,
  overlapWarnings,
  problemMetrics,
  ruleSets,
} from "../diagnostics/index.ts";
import {
  Attachments,
  DockerImages,
  EngineApi,
  engineMounts,
  enginePublishers,
  engineWriters,
  HostEngines,
} from "../engines/index.ts";
import { LinuxFacts } from "../linux/facts/index.ts";
import { AttemptMonitor, HostPolicies, type PolicyFollower } from "../policy/index.ts";
import type { DiscoverySocket } from "../services/docker-api/index.ts";
import { HostChannels } from "../services/exec/index.ts";
import {
  BlobStore,
  blockedPortsRpc,
  clashRpc,
  EngineExecutor,
  FinishedContainers,
  findClashes,
  HostServices,
  HostVolumeData,
  LocalVolumes,
  nodeSupport,
  RuntimeExecutor,
  ShippedImages,
  servicesWith,
  supportRpc,
  TaskAgent,
  volumesLeftBehind,
} from "../services/index.ts";
import { HostSecrets, SecretFiles } from "../services/secrets/index.ts";
import { engineDirsOf } from "./config.ts";
import type { HostDeps } from "./host-deps.ts";
import { imageDigests } from "./image-digests.ts";
import { recentLog } from "./log.ts";
import { type Containers, openContainers } from "./open-containers.ts";
import type { Networking } from "./open-networking.ts";
import { Host } from "./operations/host.ts";
import { HostCluster } from "./operations/host-cluster.ts";
import { planRequest } from "./operations/planner.ts";

/** Components that run in a daemon but stay idle during a purge. */
interface Background {
  readonly follower: PolicyFollower;
  readonly prober: NodeProber;
  readonly discovery: DiscoverySocket;
}

/** Restores containers and engines, and builds the API's operations. The task agent is not started. */
export async function openOperations(
  deps: HostDeps,
  networking: Networking,
  { follower, prober, discovery }: Background,
  isShuttingDown = () => false,
) {
  const { root, hostNetns, events, clock, random, jobs, undo } = deps;
  const { controller, node, registry, closing } = networking;
  const docker: DockerImages = new DockerImages(() => engines.dockerSocket);
  const containers = await openContainers(deps, networking, docker, discovery, [
    engineWriters(() => new EngineApi(engines.dockerSocket)),
    engineWriters(() => new EngineApi(engines.podmanSocket, "Podman")),
  ]);
  const { launcher, images, volumes, writers, manager } = containers;
  const local = openLocalOperations(deps, networking, containers, prober, {
    leftBehind: () => volumesLeftBehind(node, executors),
    diskUsers: (options) => disk.recentUsers(options),
  });
  const { host, networks, engines, names, metrics, facts, attempts, problems } = local;
  const policies = new HostPolicies({
    controller,
    node,
    clock,
    follower,
    attempts,
    emit: (event) => events.add(event),
  });
  const helpers = deps.config["weft-credential-helpers"];
  const executors = {
    runtime: new RuntimeExecutor({
      manager,
      registry,
      launcher,
      host,
      images,
      volumes,
      clock,
    }),
    engine: new EngineExecutor(
      engines,
      controller,
      volumes,
      new FinishedContainers(join(root, "finished"), clock),
      helpers,
    ),
  };
  const blobs = new BlobStore(join(root, "shipped"));
  const shipped = new ShippedImages(node, blobs, jobs.group(closing, "services"));
  const { digestOf, readImage, imageSource } = imageDigests(
    images,
    engines,
    shipped,
    executors,
    helpers,
    clock,
  );
  const files = new VolumeFiles(join(realpathSync(root), "run/tar"));
  const agent = new TaskAgent({
    files,
    shipped,
    node,
    executors,
    writers,
    containerMounts: async () => [
      ...Array.from(registry.all(), runtimeMounts),
      ...(await engineMounts(new EngineApi(engines.dockerSocket))),
      ...(await engineMounts(new EngineApi(engines.podmanSocket, "Podman"))),
    ],
    secretFiles: new SecretFiles(realpathSync(root)),
    addressesOf: (selector) => controller.selectedAddresses(selector),
    isDiskLow: async () => (await host.capacity()).Disks.some(scarceResource),
    isDiskFull: () => isDiskFull({ freeBytes: freeBytes(root), saveFailure: undefined }),
    isProbe: (tuple) => controller.policies.isProbe(tuple),
    onRun: ({ name, container }, pid) => discovery.remountIn(name, pid, container.Command.Mounts),
    clock,
    jobs,
  });
  undo.push(() => agent.close());
  const disk: HostDisk = new HostDisk({
    ...{ root, node, registry, launcher, images, executors, engines, clock },
    capacity: () => host.capacity(),
    collectImages: () => agent.collectImages(),
  });
  node.nodeRpc.handle(blockedPortsRpc, (ports) => controller.findBlocked(ports));
  node.nodeRpc.handle(supportRpc, async () => [await nodeSupport(executors.engine)]);
  node.nodeRpc.handle(clashRpc, (request) => findClashes({ controller, registry, engines }, request));
  undo.push(() => (isShuttingDown() ? agent.stopWriters() : undefined));
  const channels = new HostChannels({ node, executors, agent, registry, manager, launcher, host, clock });
  undo.push(() => channels.close());
  const explain = new HostExplain(
    {
      controller,
      node,
      registry,
      prober,
      attempts,
      problems: () => problems.list(),
      host,
      facts,
      events,
      hostNetns,
      clock,
      random,
      engineApis: () => [new EngineApi(engines.dockerSocket), new EngineApi(engines.podmanSocket, "Podman")],
      engines: () => engines.engines(),
      bundle: {
        version: () => ({ ...host.version(), Platform: facts.platform() }),
        info: () => host.info(),
        containers: () => host.containers({}, { all: true }),
        networks: () => networks.networks({}),
        policies: () => policies.policies({}),
        events: () => events.recent(1000),
        log: recentLog,
        ...networkState(hostNetns),
        drift: () => host.drift(),
        engines: () => engines.engines(),
        doctor: () => host.doctor(),
      },
    },
    closing,
  );
  await engines.restore();
  const localVolumes = new LocalVolumes({ ...executors, files, nodeRpc: node.nodeRpc });
  void jobs
    .group(closing)
    .add("volume cleanup")
    .retry({ delayMs: 60_000 }, () => localVolumes.removeLeftovers());
  const service: HostService = {
    host,
    networks,
    policies,
    containers: manager,
    images,
    volumes,
    shipping: {
      imageSource,
      lookUpImage: async ({ Layers }) => blobs.lookUp(Layers),
      uploadImage: () => shipped.uploadImage(),
    },
    volumeData: new HostVolumeData(node),
    cluster: new HostCluster(node, prober),
    secrets: new HostSecrets("secret", node, servicesWith),
    configs: new HostSecrets("config", node, servicesWith),
    services: new HostServices(node, clock, digestOf, policies, readImage),
    channels,
    engines,
    explain,
    disk,
    webhooks: new HostWebhooks(node),
    checkOwner: (reference, command) => checkOwner({ registry, manager }, reference, command),
  };
  return {
    service,
    controller,
    node,
    manager,
    engines,
    executors,
    agent,
    shipped,
    names,
    metrics,
    attempts,
    problems,
  };
}

/** What the local operations need from components that are built after them. */
interface Later {
  readonly leftBehind: () => Promise<readonly string[]>;
  readonly diskUsers: HostDisk["recentUsers"];
}

/** Builds the operations on this host's own networks, containers and engines. */
function openLocalOperations(
  { root, run, hostNetns, config, events, clock, random, jobs, log, undo }: HostDeps,
  { controller, node, registry, closing }: Networking,
  { launcher, health, images, manager }: Containers,
  prober: NodeProber,
  { leftBehind, diskUsers }: Later,
) {
  const facts = new LinuxFacts(hostNetns, undefined, clock, ruleSets);
  undo.push(() => facts.close());
  const names = new HostDns({ controller, clock, jobs: jobs.group(closing, "exposed networks") });
  const networks = new HostNetworks({
    names,
    controller,
    registry,
    manager,
    cluster: node.networks,
    onExposure: (network) => node.overlay.ipam.reportExposure(network),
    clock,
    emit: (event) => events.add(event),
    overlapsOf: (network) => overlapWarnings(facts, network, config.dns, usedByOthers(node.records)),
  });
  const engines = new HostEngines({
    controller,
    hostNetworks: networks,
    registry,
    attachments: new Attachments({ controller, registry, manager, networks }),
    records: controller.own("engines"),
    engineDirs: engineDirsOf(config),
    volumesLeftBehind: leftBehind,
    clock,
    jobs,
    log,
  });
  undo.push(() => engines.close());
  const attempts = new AttemptMonitor({ controller, clock, jobs: jobs.group(closing, "diagnostics") });
  const capacity = async () => hostCapacity([root, ...(await engines.added()).map(({ dir }) => dir)]);
  const stats = () => containerStats({ controller, registry, clock });
  const checks = new HostChecks({
    ...{
      controller,
      node,
      registry,
      prober,
      attempts,
      jobs,
      facts,
      launcher,
      health,
      clock,
      capacity,
      diskUsers,
    },
    webhooks: new HostWebhooks(node),
    dns: config.dns,
    usedByOthers: () => usedByOthers(node.records),
    names: () => names.findings(),
    engines: () => engines.engines(),
    // Docker is usually not installed, and the check of the engines reports one that fails.
    docker: () => enginePublishers(new EngineApi(engines.dockerSocket)).catch(() => []),
  });
  const problems = new HostProblems({ node, checks, clock });
  const metrics = new DaemonMetrics(async () => [
    ...(await hostMetrics({ controller, registry, node, jobs, attempts, capacity, stats })),
    ...clusterMetrics(node, prober),
    ...problemMetrics(await problems.local()),
  ]);
  const deps = {
    controller,
    cluster: node,
    name: () => node.nodeRpc.hostnameOf(node.nodeRpc.own),
    doctor: () => checks.doctor(),
    jobs,
    facts,
    registry,
    dirs: { root, run },
    config,
    clock,
    version: weftVersion,
    launcher,
    health,
    capacity,
    metrics: () => metrics.text(),
  };
  const host = new Host({
    ...deps,
    manager,
    plan: (request) => planRequest({ ...deps, random, images }, request),
  });
  return { host, networks, engines, names, metrics, facts, attempts, problems };
}
