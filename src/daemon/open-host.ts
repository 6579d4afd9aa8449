import { join } from "node:path";
import { type Dirs, isWeftError, type Jobs, weftVersion } from "../core/index.ts";
import { NodeProber, ruleSets } from "../diagnostics/index.ts";
import {
  essentialFeatures,
  type FeatureName,
  missingFeature,
  requireFeatures,
} from "../linux/facts/index.ts";
import { requireRoot } from "../linux/kernel/index.ts";
import type { Controller } from "../network/cnm/index.ts";
import { PolicyFollower } from "../policy/index.ts";
import { DiscoverySocket } from "../services/docker-api/index.ts";
import { shutdownDrainMs } from "../services/index.ts";
import { type DaemonConfig, defaultConfig, predefinedNetworks, readConfig } from "./config.ts";
import { closeSignal, type HostDeps, withHostDeps } from "./host-deps.ts";
import { stopAllContainers } from "./host-shutdown.ts";
import { saveDriverPaths, savedDriverPaths } from "./load-drivers.ts";
import { openLog, rotateDaemonLog } from "./log.ts";
import { openNetworking } from "./open-networking.ts";
import { openOperations } from "./open-operations.ts";
import { pollForContainers } from "./poll-for-containers.ts";
import { reserveHeadroom } from "./store-headroom.ts";

interface HostOptions extends Dirs {
  /** Path of the configuration file. Default: no file. */
  readonly config?: string | undefined;
  /** How long ago the daemon was notified that the host is shutting down, or undefined if it wasn't. */
  readonly shuttingDownForMs: () => number | undefined;
}

/** How often to poll Podman's API for names and missing labels. It may be enabled at any time. */
const podmanPollMs = 3000;

/**
 * Starts every daemon component except the HTTP server and restores the stored state. On failure, closes
 * whatever was opened. Throws INVALID_CONFIG, FEATURE_MISSING, CONTROLLER_RUNNING, or another startup error.
 */
export async function openHost(options: HostOptions) {
  const config = options.config === undefined ? defaultConfig : readConfig(options.config);
  requireRoot();
  const kernel = { missingFeature: (name: FeatureName) => missingFeature(name, ruleSets) };
  requireFeatures(kernel, "the weft daemon", ...essentialFeatures);
  return withHostDeps(options, config, openLog(config["log-level"]), (deps) => open(deps, options));
}

async function open(deps: HostDeps, { shuttingDownForMs }: HostOptions) {
  const { root, run, hostNetns, config, clock, jobs, events, log, undo } = deps;
  const isShuttingDown = () => shuttingDownForMs() !== undefined;
  const onLeak = (err: Error) =>
    log.warn({ component: "plugins", err }, "plugin cleanup failed, resources may be left behind");
  const networking = await openNetworking(deps, config["weft-drivers"], { onLeak, isFinal: false });
  const { controller, node, registry, closing } = networking;
  // Runs after the cluster is notified of the shutdown, but while container DNS still works.
  undo.push(() =>
    isShuttingDown() ? stopAllContainers(root, registry.all(), shuttingDownForMs()) : undefined,
  );
  const clusterJobs = () => jobs.group(closeSignal(deps), "cluster");
  const follower = new PolicyFollower(node.records, controller.policies, clusterJobs());
  const warnings = await createPredefined(controller, config, jobs.group(closing));
  pollForContainers(controller, jobs.group(closing).add("connection limit"), 1000, () =>
    controller.connectionLimit.reconcile(),
  );

  node.start(controller);
  void node.catchUp().then(networking.markNamesLoaded);
  // Runs before the controller closes, so peers don't see this node's endpoints being withdrawn.
  undo.push(async () => {
    if (!isShuttingDown()) return node.close("restart");
    const drainMs = shutdownDrainMs(node.records); // before the notice, which orphans the tasks
    await node.close("shutdown");
    await clock.sleep(drainMs); // reverse proxies on other nodes need a moment to act on it
  });
  const prober = new NodeProber({ node, controller, hostNetns, clock }, clusterJobs());
  const discovery = new DiscoverySocket({ run, node, controller, clock, jobs });
  undo.push(() => discovery.close());
  await jobs.add("Docker API socket").attempt(() => discovery.listen());

  const host = await openOperations(deps, networking, { follower, prober, discovery }, isShuttingDown);
  await jobs.add("save driver paths").attempt(() => saveDriverPaths(root, config["weft-drivers"]));
  host.attempts.start();
  host.problems.start(jobs.group(closing, "diagnostics"));
  host.shipped.start();
  host.agent.start();
  host.names.keepRegistered();
  const podman = jobs.group(closing, "podman");
  pollForContainers(controller, podman.add("container labels"), podmanPollMs, () =>
    host.engines.refreshLabels(),
  );
  pollForContainers(controller, podman.add("container names"), podmanPollMs, () =>
    host.engines.refreshPodmanNames(),
  );
  const rotation = jobs.group(closing).add("log rotation");
  void rotation.repeat({ delayMs: 5000 }, () => rotateDaemonLog(join(run, "daemon.log")));
  const headroom = jobs.group(closing).add("store headroom");
  void headroom.repeat({ delayMs: 5000 }, () => reserveHeadroom(root));
  events.add({ Type: "daemon", Action: "start", Actor: { Id: "", Name: weftVersion } });
  return { ...host, log, config, warnings };
}

export type PurgedHost = Awaited<ReturnType<typeof openForPurge>>;

/**
 * Restores the stored state so that it can be removed, without starting the cluster node or its tasks.
 * Predefined networks are not updated, as their config is unknown. Throws the same errors as openHost().
 */
export function openForPurge(dirs: Dirs, onLeftover: (message: string) => void) {
  return withHostDeps(dirs, defaultConfig, openLog("silent"), async (deps) => {
    const { root, run, hostNetns, config, clock, jobs, log, undo } = deps;
    const onLeak = (error: Error) => onLeftover(`a driver could not clean up: ${error.message}`);
    const networking = await openNetworking(deps, savedDriverPaths(root), { onLeak, isFinal: true });
    const { controller, node } = networking;
    const stopped = jobs.group(AbortSignal.abort());
    const follower = new PolicyFollower(node.records, controller.policies, stopped);
    const prober = new NodeProber({ node, controller, hostNetns, clock }, stopped);
    const discovery = new DiscoverySocket({ run, node, controller, clock, jobs });
    undo.push(() => discovery.close());
    return { ...(await openOperations(deps, networking, { follower, prober, discovery })), log, config };
  });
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
