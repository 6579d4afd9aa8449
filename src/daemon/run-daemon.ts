import { setFlagsFromString } from "node:v8";
import { serveHttp } from "../api/index.ts";
import { type Folders, socketPath, weftVersion } from "../core/index.ts";
import { openHost } from "./open-host.ts";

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
