import { setFlagsFromString } from "node:v8";
import { serveHttp } from "../api/index.ts";
import { type Folders, isWeftError, messageOf, socketPath, WeftError, weftVersion } from "../core/index.ts";
import { openHost } from "./open-host.ts";
import { refuseOtherFiles, removeFolder } from "./operations/offline-operations.ts";

/** Options of a daemon. Its host is the network namespace in which the process was started. */
export interface DaemonOptions extends Folders {
  /** Path of the configuration file. Default: no file. */
  readonly config?: string | undefined;
  /** Called once, when the socket answers and the stored state has been restored. `warnings` say what is missing. */
  readonly onReady?: (warnings: readonly string[]) => void;
  /** Called once, when the daemon was told to stop, before it closes anything. */
  readonly onEnding?: () => void;
}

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
  // On a machine with much memory, V8 lets garbage grow to three times the live data. That memory is meant for the containers.
  setFlagsFromString("--heap-growing-percent=50");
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
