import { ClusterNode } from "../cluster/index.ts";
import { ContainerRegistry } from "../containers/index.ts";
import { clusterHistory, lossText, reportControllerEvent } from "../diagnostics/index.ts";
import { Controller, dockerPlugins, openDeps } from "../network/cnm/index.ts";
import { shippingFeature, whereTasksRun } from "../services/index.ts";
import { controllerOptions } from "./config.ts";
import { features } from "./features.ts";
import type { HostDeps } from "./host-deps.ts";
import { loadDrivers } from "./load-drivers.ts";
import { validateRecords } from "./stored-records.ts";

export interface Networking {
  readonly controller: Controller;
  readonly node: ClusterNode;
  readonly registry: ContainerRegistry;
  /** Aborts just before the controller closes. */
  readonly closing: AbortSignal;
  /** Lets the resolver deny unknown names on cluster networks. Until then, those queries wait. */
  readonly markNamesLoaded: () => void;
}

/** Opens the store and restores the host's networks. The cluster node is not started. */
export async function openNetworking(
  { root, hostNetns, config, jobs, events, log, undo }: HostDeps,
  driverPaths: readonly string[],
  cleanup: Pick<Parameters<typeof dockerPlugins>[0], "onLeak" | "isFinal">,
): Promise<Networking> {
  const closing = new AbortController();
  const extraDrivers = loadDrivers(driverPaths);
  const controllerDeps = await openDeps(
    { root, hostNetns, extraDrivers, ...controllerOptions(config) },
    validateRecords,
  );
  const node: ClusterNode = new ClusterNode({
    ...controllerDeps,
    jobs,
    features: [
      ...features,
      shippingFeature(() => node.nodeRpc),
      clusterHistory((loss) => lossText(node.records, loss), events, log),
    ],
    log: log.child({ component: "cluster" }),
  });
  // The stored names are served right away, but other hosts may have added names since.
  controllerDeps.setLoadingNames?.(node.records.networks.map(({ id }) => id));
  const markNamesLoaded = () => {
    if (!closing.signal.aborted) controllerDeps.setLoadingNames?.([]);
  };
  const controller = await Controller.assemble(
    {
      ...controllerDeps,
      overlay: node.overlay,
      ipamDrivers: [...controllerDeps.ipamDrivers, node.overlay.ipam],
      plugins: dockerPlugins({
        timeoutMs: config["weft-plugin-timeout"] * 1000,
        ...cleanup,
        shutdown: closing.signal,
      }),
      handlers: [...controllerDeps.handlers, node.overlay.announcer],
    },
    (event) => {
      node.handleEvent(event);
      reportControllerEvent(event, log, (one) => events.add(one));
    },
  );
  undo.push(() => controller.close());
  undo.push(() => closing.abort()); // or the controller would wait on hung plugins
  const registry = new ContainerRegistry(controller.own("containers"), (name) => whereTasksRun(node, name));
  return { controller, node, registry, closing: closing.signal, markNamesLoaded };
}
