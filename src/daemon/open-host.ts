import { closeSync, existsSync, mkdirSync, openSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { isAbsolute, join } from "node:path";
import type { HostService } from "../api/index.ts";
import { type ClusterFeature, ClusterNode, usedByOthers } from "../cluster/index.ts";
import { type ContainerManager, ContainerRegistry, stopContainers } from "../containers/index.ts";
import { HostDns, HostNetworks } from "../containers/networking/index.ts";
import { Launcher } from "../containers/runtime/index.ts";
import {
  type DaemonLog,
  type Dirs,
  isWeftError,
  Jobs,
  runAll,
  systemClock,
  systemRandom,
  WeftError,
  weftVersion,
} from "../core/index.ts";
import {
  checkTraffic,
  clusterHistory,
  clusterMetrics,
  DaemonMetrics,
  EventLog,
  HostExplain,
  hostMetrics,
  lossText,
  NodeProber,
  newRunId,
  overlapWarnings,
  probeFeature,
  reportControllerEvent,
} from "../diagnostics/index.ts";
import { Attachments, DockerImages, HostEngines } from "../engines/index.ts";
import { LinuxFacts } from "../linux/facts/index.ts";
import { Controller, checkRecords, dockerPlugins, hasRecords, openDeps } from "../network/cnm/index.ts";
import { HostPolicies, PolicyFollower, policyFeature } from "../policy/index.ts";
import { DiscoverySocket } from "../services/docker-api/index.ts";
import { HostChannels } from "../services/exec/index.ts";
import {
  EngineExecutor,
  HostServices,
  RuntimeExecutor,
  serviceFeature,
  servicesWith,
  TaskAgent,
  volumesOfTasks,
  whereTasksRun,
} from "../services/index.ts";
import { HostSecrets, SecretFiles, secretFeature } from "../services/secrets/index.ts";
import {
  controllerOptions,
  type DaemonConfig,
  defaultConfig,
  engineDirsOf,
  predefinedNetworks,
  readConfig,
} from "./config.ts";
import { imageDigests } from "./image-digests.ts";
import { loadDrivers, saveDriverPaths, savedDriverPaths } from "./load-drivers.ts";
import { captureConsole, openLog, rotateDaemonLog } from "./log.ts";
import { openContainers } from "./open-containers.ts";
import { Host } from "./operations/host.ts";
import { HostCluster } from "./operations/host-cluster.ts";
import { makeStatePrivate } from "./operations/offline-operations.ts";
import { planRequest } from "./operations/planner.ts";

interface HostOptions extends Dirs {
  /** Path of the configuration file. Default: no file. */
  readonly config?: string | undefined;
  /** Set when opening for a purge. Predefined networks are not updated, as their config is unknown. */
  readonly purge?: true;
  /** Called when a plugin fails to remove something. */
  readonly onLeftover?: (message: string) => void;
  /** Whether the daemon has been notified that the host is shutting down. */
  readonly isShuttingDown?: () => boolean;
}

/** The daemon's running components, except for the HTTP server. */
export interface OpenHost {
  readonly service: HostService;
  readonly controller: Controller;
  readonly manager: ContainerManager;
  readonly node: ClusterNode;
  readonly engineExecutor: Pick<EngineExecutor, "tasks" | "find">;
  readonly metrics: DaemonMetrics;
  readonly log: DaemonLog;
  readonly config: DaemonConfig;
  /** Non-fatal problems found during startup. */
  readonly warnings: readonly string[];
  /** Closes all components. Containers and networks keep running. */
  close(): Promise<void>;
}

/** Cleanup functions, run in reverse order. */
type Undo = (() => unknown)[];

/** How often to retry fetching container labels, since Podman's API may be enabled at any time. */
const labelPollMs = 3000;

/** Cluster features beyond node membership and overlay networks. */
const features: readonly ClusterFeature[] = [serviceFeature, secretFeature, policyFeature, probeFeature];

/**
 * Starts every daemon component except the HTTP server and restores the stored state. On failure, closes
 * whatever was opened. Throws INVALID_CONFIG, CONTROLLER_RUNNING, or another startup error.
 */
export async function openHost(options: HostOptions): Promise<OpenHost> {
  for (const dir of [options.root, options.run]) {
    if (!isAbsolute(dir))
      throw new WeftError("INVALID_CONFIG", `invalid directory ${dir}: must be an absolute path`);
  }
  const config = options.config === undefined ? defaultConfig : readConfig(options.config);
  const log = openLog(options.purge ? "silent" : config["log-level"]);
  captureConsole(log);
  const undo: Undo = [];
  try {
    return await open(options, config, log, undo);
  } catch (error) {
    await runAll("close", undo.toReversed()).catch(() => {}); // keep the original error
    throw error;
  }
}

/**
 * Creates the predefined networks. If no subnet is free for `bridge`, or the configured one is in use,
 * returns a warning and retries in the background. This isn't fatal: other networks still work, and the
 * host's interfaces may change.
 */
async function createPredefined(controller: Controller, config: DaemonConfig, jobs: Jobs): Promise<string[]> {
  const create = () => controller.ensurePredefined(predefinedNetworks(config));
  try {
    await create();
    return [];
  } catch (error) {
    if (!isWeftError(error, "POOLS_EXHAUSTED") && !isWeftError(error, "POOL_OVERLAP")) throw error;
    const job = jobs.add("network bridge");
    job.fail(error);
    void job.retry({ delayMs: 1000 }, create);
    return [`weft is running without the default bridge network for now: ${error.message}`];
  }
}

async function open(
  options: HostOptions,
  config: DaemonConfig,
  log: DaemonLog,
  undo: Undo,
): Promise<OpenHost> {
  const { root, run } = options;
  const clock = systemClock;
  const random = systemRandom;
  mkdirSync(run, { recursive: true, mode: 0o755 });
  makeStatePrivate({ root, run });
  const started = await markStart(options);
  undo.push(started);
  const events = new EventLog(clock, newRunId(random));
  // Clients use this path to enter the host namespace. /proc/PID/ns/net won't do, because it changes whenever
  // the main thread enters another namespace.
  const ownNetns = openSync("/proc/self/ns/net", "r");
  undo.push(() => closeSync(ownNetns));
  const hostNetns = `/proc/${process.pid}/fd/${ownNetns}`;
  const closing = new AbortController();
  const extraDrivers = loadDrivers(options.purge ? savedDriverPaths(root) : config["weft-drivers"]);
  const controllerDeps = await openDeps({ root, hostNetns, extraDrivers, ...controllerOptions(config) });
  const jobs = new Jobs({ clock, random, log });
  const node: ClusterNode = new ClusterNode({
    ...controllerDeps,
    jobs,
    features: [...features, clusterHistory((loss) => lossText(node.records, loss), events, log)],
    log: log.child({ component: "cluster" }),
  });
  const controller = await Controller.assemble(
    {
      ...controllerDeps,
      overlay: node.overlay,
      ipamDrivers: [...controllerDeps.ipamDrivers, node.overlay.ipam],
      plugins: dockerPlugins({
        timeoutMs: config["weft-plugin-timeout"] * 1000,
        onLeak: (error) => {
          log.warn(
            { component: "plugins", err: error },
            "plugin cleanup failed, resources may be left behind",
          );
          options.onLeftover?.(`a driver could not clean up: ${error.message}`);
        },
        isFinal: options.purge === true,
        shutdown: closing.signal,
      }),
      held: [...controllerDeps.held, node.overlay.announcer],
    },
    (event) => {
      node.handleEvent(event);
      reportControllerEvent(event, log, (one) => events.add(one));
    },
  );
  undo.push(() => controller.close());
  undo.push(() => closing.abort()); // or the controller would wait on hung plugins
  const registry = new ContainerRegistry(controller.own("containers"), (name) => whereTasksRun(node, name));
  // Runs after the cluster is notified of the shutdown, but while container DNS still works.
  undo.push(() => (options.isShuttingDown?.() === true ? stopAllContainers(root, registry) : undefined));
  const following = new AbortController();
  undo.push(() => following.abort());
  if (options.purge === true) following.abort();
  const follower = new PolicyFollower(
    node.records,
    controller.policies,
    jobs.group(following.signal, "cluster"),
  );
  const warnings: string[] = [];
  if (options.purge !== true) {
    warnings.push(...(await createPredefined(controller, config, jobs.group(closing.signal))));
    const job = jobs.group(closing.signal).add("connection limit");
    void job.repeat({ delayMs: 1000 }, async () =>
      job.runAgainIn(await controller.connectionLimit.reconcile()),
    );
    node.start(controller);
    // Runs before the controller closes, so peers don't see this node's endpoints being withdrawn.
    undo.push(() => node.close(options.isShuttingDown?.() === true ? "shutdown" : "restart"));
  }
  const probing = new AbortController();
  undo.push(() => probing.abort());
  if (options.purge === true) probing.abort();
  const prober = new NodeProber(
    { node, controller, hostNetns, clock },
    jobs.group(probing.signal, "cluster"),
  );
  const facts = new LinuxFacts(hostNetns);
  undo.push(() => facts.close());
  const realRoot = realpathSync(root); // the OCI runtime rejects symlinks
  const discovery = new DiscoverySocket({ run, node, clock, jobs });
  undo.push(() => discovery.close());
  if (options.purge !== true) await jobs.add("Docker API socket").attempt(() => discovery.listen());
  const docker = new DockerImages(() => engines.dockerSocket);
  const { launcher, health, images, volumes, manager } = await openContainers(
    { root: realRoot, controller, registry, docker, discovery, events, config, clock, random, jobs, log },
    undo,
  );

  const names = new HostDns({ controller, clock, jobs: jobs.group(closing.signal, "exposed networks") });
  const networks = new HostNetworks({
    names,
    controller,
    registry,
    manager,
    cluster: node.networks,
    clock,
    emit: (event) => events.add(event),
    overlapsOf: (network) => overlapWarnings(facts, network, config.dns, usedByOthers(node.records)),
  });
  const policies = new HostPolicies({
    controller,
    node,
    clock,
    follower,
    emit: (event) => events.add(event),
  });
  const metrics = new DaemonMetrics(async () => [
    ...(await hostMetrics({ controller, registry, node, jobs })),
    ...clusterMetrics(node, prober),
  ]);
  const deps = {
    controller,
    cluster: node,
    name: () => node.questions.hostnameOf(node.questions.own),
    checkTraffic: () => checkTraffic({ node, prober, controller, registry }),
    checkNames: () => names.findings(),
    jobs,
    facts,
    registry,
    dirs: { root, run },
    config,
    clock,
    version: weftVersion,
    launcher,
    health,
    metrics: () => metrics.text(),
    engines: () => engines.engines(),
  };
  const host = new Host({
    ...deps,
    manager,
    plan: (request) => planRequest({ ...deps, random, images }, request),
  });
  const engines: HostEngines = new HostEngines({
    controller,
    hostNetworks: networks,
    registry,
    attachments: new Attachments({ controller, registry, manager, networks }),
    records: controller.own("engines"),
    engineDirs: engineDirsOf(config),
    taskVolumes: () => volumesOfTasks(node.records),
    clock,
    jobs,
    log,
  });
  undo.push(() => engines.close());
  const executors = {
    runtime: new RuntimeExecutor({
      manager,
      registry,
      launcher,
      host,
      images,
      volumes,
      records: node.records,
    }),
    engine: new EngineExecutor(engines, controller, volumes),
  };
  const agent = new TaskAgent({
    node,
    executors,
    secretFiles: new SecretFiles(realRoot),
    addressesOf: (selector) => controller.selectedAddresses(selector),
    onRun: ({ name, container }, pid) => discovery.remountIn(name, pid, container.Command.Mounts),
    clock,
    jobs,
  });
  undo.push(() => agent.close());
  undo.push(() => (options.isShuttingDown?.() === true ? agent.stopWriters() : undefined));
  const channels = new HostChannels({ node, executors, registry, manager, launcher, host, clock });
  undo.push(() => channels.close());
  const explain = new HostExplain({ ...deps, node, prober, host, events, hostNetns, random }, closing.signal);
  await engines.restore();
  if (options.purge !== true) {
    await jobs.add("save driver paths").attempt(() => saveDriverPaths(root, config["weft-drivers"]));
    agent.start();
    names.keepRegistered();
    const labels = jobs.group(closing.signal, "podman").add("container labels");
    void labels.repeat({ delayMs: labelPollMs }, () => engines.refreshLabels());
    const rotation = jobs.group(closing.signal).add("log rotation");
    void rotation.repeat({ delayMs: 5000 }, () => rotateDaemonLog(join(run, "daemon.log")));
  }
  events.add({ Type: "daemon", Action: "start", Actor: { Id: "", Name: weftVersion } });
  started();
  let closed: Promise<void> | undefined;
  const close = () => {
    closed ??= runAll("close", undo.toReversed());
    return closed;
  };
  return {
    service: {
      host,
      networks,
      policies,
      containers: manager,
      images,
      volumes,
      cluster: new HostCluster(node, prober),
      secrets: new HostSecrets("secret", node, servicesWith),
      configs: new HostSecrets("config", node, servicesWith),
      services: new HostServices(node, clock, imageDigests(images, engines), policies),
      channels,
      engines,
      explain,
    },
    controller,
    manager,
    node,
    engineExecutor: executors.engine,
    metrics,
    log,
    config,
    warnings,
    close,
  };
}

/** Stops containers at host shutdown. Uses a new launcher, so restart policies don't trigger. */
async function stopAllContainers(root: string, registry: ContainerRegistry): Promise<void> {
  const launcher = new Launcher({ root: realpathSync(root) });
  await stopContainers(registry.all(), launcher).finally(() => launcher.close());
}

/** Marker file that exists while the daemon is starting. Cleared on reboot. */
const startingFile = "starting";

/**
 * Marks startup as in progress; call the returned function when it completes. If the previous startup never
 * completed, the store is first checked in a subprocess, because LMDB can crash on a corrupt file without any
 * error message. Throws STORE with recovery advice.
 */
async function markStart({ root, run }: Dirs): Promise<() => void> {
  const file = join(run, startingFile);
  if (existsSync(file) && hasRecords(root)) await checkRecords({ root });
  writeFileSync(file, `${process.pid}\n`, { mode: 0o600 });
  return () => rmSync(file, { force: true });
}
