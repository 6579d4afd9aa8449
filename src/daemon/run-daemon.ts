import { closeSync, existsSync, mkdirSync, openSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { isAbsolute, join } from "node:path";
import { type HostService, serveHttp } from "../api/index.ts";
import { type ClusterFeature, ClusterNode, usedByOthers } from "../cluster/index.ts";
import { Controller, checkRecords, dockerPlugins, hasRecords, openParts } from "../cnm/index.ts";
import {
  ContainerManager,
  ContainerRegistry,
  endCommands,
  HealthWatch,
  volumesOf,
} from "../containers/index.ts";
import {
  type DaemonLog,
  type Folders,
  isWeftError,
  Jobs,
  messageOf,
  runAll,
  socketPath,
  systemClock,
  systemRandom,
  WeftError,
  weftVersion,
} from "../core/index.ts";
import { DiscoverySocket } from "../discovery/index.ts";
import { Attachments, DockerImages, HostEngines } from "../engines/index.ts";
import {
  DaemonMetrics,
  EventLog,
  hostMetrics,
  newRunId,
  overlapWarnings,
  reportControllerEvent,
} from "../explain/index.ts";
import { LinuxFacts } from "../facts/index.ts";
import { Images } from "../images/index.ts";
import { HostNetworks } from "../networks/index.ts";
import { Launcher } from "../runtime/index.ts";
import { HostSecrets, SecretFiles, secretFeature } from "../secrets/index.ts";
import {
  EngineExecutor,
  HostServices,
  RuntimeExecutor,
  serviceFeature,
  servicesWith,
  TaskAgent,
  whereTasksRun,
} from "../services/index.ts";
import { Volumes } from "../volumes/index.ts";
import {
  controllerOptions,
  type DaemonConfig,
  defaultConfig,
  engineFoldersOf,
  predefinedNetworks,
  readConfig,
} from "./config.ts";
import { imageDigests } from "./image-digests.ts";
import { captureConsole, openLog } from "./log.ts";
import { Host } from "./operations/host.ts";
import { HostCluster } from "./operations/host-cluster.ts";
import { refuseOtherFiles, removeFolder } from "./operations/offline-operations.ts";
import { planRequest } from "./operations/planner.ts";

/** Options of a daemon. Its host is the network namespace in which the process was started. */
export interface DaemonOptions extends Folders {
  /** Path of the configuration file. Default: no file. */
  readonly config?: string | undefined;
  /** Called once, when the socket answers and the stored state has been restored. `warnings` say what is missing. */
  readonly onReady?: (warnings: readonly string[]) => void;
  /** Called once, when the daemon was told to stop, before it closes anything. */
  readonly onEnding?: () => void;
}

interface HostOptions extends DaemonOptions {
  /**
   * Set to remove everything. The predefined networks then stay as they are, because the configuration with their
   * settings is unknown.
   */
  readonly purges?: true;
  /** Whether the daemon was told that the host shuts down. */
  readonly isShuttingDown?: () => boolean;
}

/** A host in its stored state, without the HTTP server. */
interface OpenHost {
  readonly service: HostService;
  readonly controller: Controller;
  readonly manager: ContainerManager;
  readonly node: ClusterNode;
  readonly agent: TaskAgent;
  readonly metrics: DaemonMetrics;
  readonly log: DaemonLog;
  readonly config: DaemonConfig;
  /** What the host lacks after its start. */
  readonly warnings: readonly string[];
  /** Closes everything. Commands and networks continue. */
  close(): Promise<void>;
}

/** Functions that close the parts of a daemon. They are called in the reverse order. */
type Undo = (() => unknown)[];

/** What the cluster does besides nodes and overlay networks. */
const features: readonly ClusterFeature[] = [serviceFeature, secretFeature];

/** How long a stopping daemon waits for running requests, in ms. */
const shutdownTimeoutMs = 10_000;

/** Signals that stop the daemon. SIGHUP arrives when its terminal closes. SIGPWR says that the host shuts down. */
const stopSignals = ["SIGTERM", "SIGINT", "SIGHUP", "SIGPWR"] as const;

/** Resolves with the first signal that stops the daemon. A second signal ends the process at once. */
function stopSignal(): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    const onSignal = (signal: NodeJS.Signals) => {
      for (const one of stopSignals) process.off(one, onSignal);
      resolve(signal);
    };
    for (const one of stopSignals) process.on(one, onSignal);
  });
}

/**
 * Runs the daemon of this host until one of {@link stopSignals}. Restores the stored state of the host, reconnects to
 * running commands, and serves the API. Throws INVALID_CONFIG, CONTROLLER_RUNNING, and other errors that prevent the
 * start. It leaves nothing open then.
 */
export async function runDaemon(options: DaemonOptions): Promise<void> {
  const ended = stopSignal();
  let isShuttingDown = false;
  const open = await openHost({ ...options, isShuttingDown: () => isShuttingDown });
  const { service, manager, metrics, log, config } = open;
  try {
    const metricsPort = config["metrics-addr"]?.split(":").at(-1);
    const server = await serveHttp(service, {
      listen: { socketPath: socketPath(options.run) },
      group: config.group,
      log,
      observe: (...operation) => metrics.observe(...operation),
      ...(metricsPort === undefined ? {} : { metricsPort: Number(metricsPort) }),
    });
    log.info({ component: "daemon", root: options.root, run: options.run, version: weftVersion }, "ready");
    options.onReady?.(open.warnings);
    metrics
      .load()
      .catch((error: unknown) => log.error({ component: "metrics", err: error }, "cannot load the metrics"));
    const signal = await ended;
    isShuttingDown = signal === "SIGPWR";
    options.onEnding?.();
    log.info({ component: "daemon", signal }, "ending");
    await server.close(shutdownTimeoutMs, () => manager.giveUp());
  } finally {
    await open.close();
  }
}

/**
 * Removes all sandboxes, images, volumes and networks, restores every host setting that weft changed, and removes both folders. Throws
 * CONTROLLER_RUNNING while a daemon runs, FOLDER_NOT_OWN if a folder contains other files, and an error for everything
 * that could not be removed. Tells `warn` what is left outside of weft.
 */
export async function purgeHost(folders: Folders, warn: (warning: string) => void): Promise<void> {
  refuseOtherFiles(folders);
  const { service, manager, controller, node, agent, close } = await openHost({
    ...folders,
    purges: true,
  });
  try {
    if (node.isOneOfManagers)
      throw new WeftError(
        "CLUSTER_IN_USE",
        "the cluster's other managers count on this manager: run weft up and weft cluster leave first",
      );
    await node.leaveForGood().catch((error: unknown) => {
      if (isWeftError(error, "NODE_CLONED") || isWeftError(error, "NODE_REMOVED")) return; // the original stays, or the node is gone already
      warn(
        `no manager knows that this node is gone (${messageOf(error)}): remove the node there with weft node rm`,
      );
    });
    await agent
      .removeAll()
      .catch((error: unknown) => warn(`a container engine still has tasks of services: ${messageOf(error)}`));
    await manager.removeAll();
    await service.volumes.pruneVolumes({});
    await service.images.pruneImages({ all: true });
    for (const { Name } of await service.engines.engines())
      await service.engines
        .removeEngine(Name)
        .catch((error: unknown) => warn(`${Name} still lists weft's networks: ${messageOf(error)}`));
    await controller.purge();
  } finally {
    await close();
  }
  for (const folder of [folders.root, folders.run]) removeFolder(folder);
}

/** Opens everything except the HTTP server. Throws as {@link runDaemon} does. */
async function openHost(options: HostOptions): Promise<OpenHost> {
  for (const folder of [options.root, options.run]) {
    if (!isAbsolute(folder))
      throw new WeftError("INVALID_CONFIG", `invalid directory ${folder}: it should be an absolute path`);
  }
  const config = options.config === undefined ? defaultConfig : readConfig(options.config);
  const log = openLog(config["log-level"]);
  captureConsole(log);
  const undo: Undo = [];
  try {
    return await open(options, config, log, undo);
  } catch (error) {
    await runAll("close", undo.toReversed()).catch(() => {}); // the first error is the cause
    throw error;
  }
}

/**
 * Creates the predefined networks. If the host leaves no subnet for `bridge`, or uses the configured one, the daemon starts without
 * this network and tries again: all other networks work, and the host's links may change. Returns a warning then.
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
    void job.retry({ pauseMs: 1000 }, create);
    return [`weft runs without the network bridge for now: ${error.message}`];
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
  const started = await markStart(options);
  undo.push(started);
  const events = new EventLog(clock, newRunId(random));
  // Clients enter the host's namespace by this path. /proc/PID/ns/net would change while the main thread is in another
  // namespace.
  const ownNetns = openSync("/proc/self/ns/net", "r");
  undo.push(() => closeSync(ownNetns));
  const hostNetns = `/proc/${process.pid}/fd/${ownNetns}`;
  const ending = new AbortController();
  const controllerParts = await openParts({ root, hostNetns, ...controllerOptions(config) });
  const jobs = new Jobs({ clock, random, log });
  const node = new ClusterNode({
    ...controllerParts,
    jobs,
    features,
    log: log.child({ component: "cluster" }),
  });
  const controller = await Controller.assemble(
    {
      ...controllerParts,
      overlay: node.overlay,
      ipamDrivers: [...controllerParts.ipamDrivers, node.overlay.ipam],
      plugins: dockerPlugins({
        answerLimitMs: config["weft-plugin-timeout"] * 1000,
        onLeftBehind: (error) => log.warn({ component: "plugins", err: error }, "left to the plugin"),
        isFinal: options.purges === true,
        ending: ending.signal,
      }),
      held: [...controllerParts.held, node.overlay.announcer],
    },
    (event) => {
      node.handleEvent(event);
      reportControllerEvent(event, log, (one) => events.add(one));
    },
  );
  undo.push(() => controller.close());
  undo.push(() => ending.abort()); // the controller would wait for plugins that hang
  const registry = new ContainerRegistry(controller.own("sandboxes"), (name) => whereTasksRun(node, name));
  // After the cluster has heard of the shutdown, and while the commands can still look up names.
  undo.push(() => (options.isShuttingDown?.() === true ? endAllCommands(root, registry) : undefined));
  const warnings: string[] = [];
  if (options.purges !== true) {
    warnings.push(...(await createPredefined(controller, config, jobs.group(ending.signal))));
    node.start(controller);
    // Before the controller releases the announcements, so that no node hears of their end.
    undo.push(() => node.close(options.isShuttingDown?.() === true ? "shutdown" : "restart"));
  }
  const facts = new LinuxFacts(hostNetns);
  undo.push(() => facts.close());
  const realRoot = realpathSync(root); // the OCI runtime refuses symbolic links
  const launcher = new Launcher({ root: realRoot });
  undo.push(() => launcher.close());
  const health = new HealthWatch(launcher, clock);
  undo.push(() => health.close());
  const images: Images = new Images({
    root: realRoot,
    records: controller.own("images"),
    config,
    docker: new DockerImages(() => engines.dockerSocket),
    usersOf: (id) => manager.namesOf(({ image }) => image === id),
    clock,
    jobs,
  });
  undo.push(() => images.close());
  const volumes: Volumes = new Volumes({
    root: realRoot,
    records: controller.own("volumes"),
    usersOf: (name) => manager.namesOf((record) => volumesOf(record).includes(name)),
    clock,
  });

  const discovery = new DiscoverySocket({ run, node, clock, jobs });
  undo.push(() => discovery.close());
  if (options.purges !== true) await jobs.add("discovery socket").attempt(() => discovery.listen());

  const onError = (what: string, error: unknown) =>
    log.error({ component: "sandboxes", what, err: error }, "failed");
  const manager = new ContainerManager({
    controller,
    registry,
    runner: launcher,
    images,
    volumes,
    onRun: (record, command) => {
      health.watch(record, command);
      discovery.renewIn(record.name, command.process.pid, record.config.Command?.Mounts ?? []);
    },
    clock,
    jobs,
    random,
    config,
    emit: (event) => events.add(event),
    onError,
  });
  undo.push(() => manager.close());
  await images.restore();
  await manager.restore();
  await jobs.add("files of removed volumes").attempt(() => volumes.restore());

  const networks = new HostNetworks({
    controller,
    registry,
    manager,
    cluster: node,
    clock,
    emit: (event) => events.add(event),
    overlapsOf: (network) => overlapWarnings(facts, network, config.dns, usedByOthers(node.records)),
  });
  const metrics = new DaemonMetrics(() => hostMetrics({ controller, registry, node, jobs }));
  const parts = {
    controller,
    cluster: node,
    jobs,
    facts,
    registry,
    folders: { root, run },
    config,
    clock,
    version: weftVersion,
    launcher,
    health,
    metrics: () => metrics.text(),
    engines: () => engines.engines(),
  };
  const host = new Host({
    ...parts,
    manager,
    events,
    plan: (request) => planRequest({ ...parts, random, images }, request),
  });
  const engines: HostEngines = new HostEngines({
    controller,
    hostNetworks: networks,
    registry,
    attachments: new Attachments({ controller, registry, manager, networks }),
    records: controller.own("engines"),
    engineFolders: engineFoldersOf(config),
    clock,
    jobs,
    log,
  });
  undo.push(() => engines.close());
  const executors = {
    runtime: new RuntimeExecutor({ manager, registry, launcher, host, images, records: node.records }),
    engine: new EngineExecutor(engines, controller),
  };
  const agent = new TaskAgent({
    node,
    executors,
    secretFiles: new SecretFiles(realRoot),
    onRun: ({ name, sandbox }, pid) => discovery.renewIn(name, pid, sandbox.Command.Mounts),
    clock,
    jobs,
  });
  undo.push(() => agent.close());
  if (options.purges !== true) {
    await engines.restore();
    agent.start();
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
      containers: manager,
      images,
      volumes,
      cluster: new HostCluster(node),
      secrets: new HostSecrets("secret", node, servicesWith),
      configs: new HostSecrets("config", node, servicesWith),
      services: new HostServices(node, clock, imageDigests(images, engines)),
      engines,
    },
    controller,
    manager,
    node,
    agent,
    metrics,
    log,
    config,
    warnings,
    close,
  };
}

/** Has a launcher of its own, because the daemon no longer follows the commands, so that no policy restarts them. */
async function endAllCommands(root: string, registry: ContainerRegistry): Promise<void> {
  const launcher = new Launcher({ root: realpathSync(root) });
  await endCommands(registry.all(), launcher).finally(() => launcher.close());
}

/** The file that exists while the daemon starts. A reboot removes it. */
const startingFile = "starting";

/**
 * Marks the beginning of a start. Call the returned function at its end. If the last start did not reach its end,
 * another process checks the records first: LMDB may crash when it reads a damaged file, and then nothing would tell
 * the user why the daemon does not start. Throws STORE with advice.
 */
async function markStart({ root, run }: Folders): Promise<() => void> {
  const file = join(run, startingFile);
  if (existsSync(file) && hasRecords(root)) await checkRecords({ root });
  writeFileSync(file, `${process.pid}\n`, { mode: 0o600 });
  return () => rmSync(file, { force: true });
}
