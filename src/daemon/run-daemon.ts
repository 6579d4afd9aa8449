import { access } from "node:fs/promises";
import { serveHttp } from "../api/index.ts";
import { lowerOwnOomScore } from "../containers/runtime/index.ts";
import { type Dirs, readOnlySocketOf, socketPath, weftVersion } from "../core/index.ts";
import { peerUid } from "../linux/kernel/index.ts";
import { limitHeap } from "./limit-heap.ts";
import { openHost } from "./open-host.ts";

/** Daemon options. The daemon manages the network namespace that it was started in. */
export interface DaemonOptions extends Dirs {
  /** Path of the configuration file. Default: no file. */
  readonly config?: string | undefined;
  /**
   * Called once state is restored and the API socket is serving, with any startup warnings. Each of the
   * `probes` settles unless the daemon is hung. None of them depends on another host.
   */
  readonly onReady?: (warnings: readonly string[], probes: readonly (() => Promise<unknown>)[]) => void;
  /** Called once when shutdown starts, before anything is closed. */
  readonly onStopping?: () => void;
}

/** How long shutdown waits for in-flight requests. */
const shutdownTimeoutMs = 10_000;
/** How long the process may linger once everything is closed. */
const exitTimeoutMs = 500;

/** Changing a V8 flag invalidates the code cache of Node's own modules, so let the worker threads start first. */
const v8FlagDelayMs = 2000;

/** Signals that stop the daemon. SIGHUP means its terminal closed. SIGPWR means the host is shutting down. */
const stopSignals = ["SIGTERM", "SIGINT", "SIGHUP", "SIGPWR"] as const;

/** Resolves with the first stop signal. A second signal terminates the process immediately. */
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
 * Runs the daemon until it receives one of {@link stopSignals}, after which the process exits. Restores the
 * stored state, reattaches to running containers, and serves the API. If startup fails, closes whatever was
 * opened and throws INVALID_CONFIG, CONTROLLER_RUNNING, or another error.
 */
export async function runDaemon(options: DaemonOptions): Promise<void> {
  const stopped = stopSignal();
  const oomScoreAdj = lowerOwnOomScore(); // before any child process starts
  setTimeout(limitHeap, v8FlagDelayMs).unref();
  let shutdownAt: number | undefined;
  const shuttingDownForMs = () => shutdownAt && performance.now() - shutdownAt;
  const open = await openHost({ ...options, shuttingDownForMs });
  const { service, manager, metrics, log, config } = open;
  try {
    const metricsPort = config["metrics-addr"]?.split(":").at(-1);
    const server = await serveHttp(service, {
      socketPath: socketPath(options.run),
      group: config.group,
      readOnly: { socketPath: readOnlySocketOf(socketPath(options.run)), group: config["read-only-group"] },
      log,
      peerUid,
      observe: (...operation) => metrics.observe(...operation),
      ...(metricsPort === undefined ? {} : { metricsPort: Number(metricsPort) }),
    });
    log.info(
      { component: "daemon", root: options.root, run: options.run, version: weftVersion, oomScoreAdj },
      "ready",
    );
    const probeThreadPool = () => access("/");
    const probeStore = () => open.controller.own("watchdog").transact(() => {}); // takes the write lock only
    options.onReady?.(open.warnings, [probeThreadPool, probeStore]);
    metrics
      .load()
      .catch((error: unknown) => log.error({ component: "metrics", err: error }, "cannot load the metrics"));
    const signal = await stopped;
    if (signal === "SIGPWR") shutdownAt = performance.now();
    options.onStopping?.();
    log.info({ component: "daemon", signal }, "shutting down");
    await server.close(shutdownTimeoutMs, () => manager.abortWaits());
  } finally {
    // Abandoned work, such as a container that was still starting, may open new handles and keep the process
    // alive forever. The next daemon recovers that work, as it would after a crash.
    await open.close().finally(() => setTimeout(() => process.exit(), exitTimeoutMs).unref());
  }
}
