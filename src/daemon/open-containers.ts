import { Images } from "../containers/images/index.ts";
import { ContainerManager, type ContainerRegistry, HealthWatch, volumesOf } from "../containers/index.ts";
import { Launcher } from "../containers/runtime/index.ts";
import { Volumes } from "../containers/volumes/index.ts";
import type { Clock, DaemonLog, Jobs, Random } from "../core/index.ts";
import type { EventLog } from "../diagnostics/index.ts";
import type { DockerImages } from "../engines/index.ts";
import type { Controller } from "../network/cnm/index.ts";
import type { DiscoverySocket } from "../services/docker-api/index.ts";
import type { DaemonConfig } from "./config.ts";

interface ContainerDeps {
  /** The daemon's root directory, with symlinks resolved. */
  readonly root: string;
  readonly controller: Controller;
  readonly registry: ContainerRegistry;
  readonly docker: DockerImages;
  readonly discovery: DiscoverySocket;
  readonly events: EventLog;
  readonly config: DaemonConfig;
  readonly clock: Clock;
  readonly random: Random;
  readonly jobs: Jobs;
  readonly log: DaemonLog;
}

/**
 * Initializes the built-in container runtime and reattaches to containers started by a previous daemon.
 * Appends cleanup functions to `undo`.
 */
export async function openContainers(deps: ContainerDeps, undo: (() => unknown)[]) {
  const { root, controller, registry, docker, discovery, events, config, clock, random, jobs, log } = deps;
  const onError = (what: string, error: unknown) =>
    log.error({ component: "containers", what, err: error }, "failed");
  const launcher = new Launcher({ root, onLogError: (error) => onError("rotate container log", error) });
  undo.push(() => launcher.close());
  const health = new HealthWatch(launcher, clock);
  undo.push(() => health.close());
  const images: Images = new Images({
    root,
    records: controller.own("images"),
    config,
    docker,
    usersOf: (id) => manager.namesOf(({ image }) => image === id),
    clock,
    jobs,
  });
  undo.push(() => images.close());
  const volumes: Volumes = new Volumes({
    root,
    records: controller.own("volumes"),
    usersOf: (name) => manager.namesOf((record) => volumesOf(record).includes(name)),
    clock,
  });

  const manager = new ContainerManager({
    controller,
    registry,
    runner: launcher,
    images,
    volumes,
    onRun: (record, container) => {
      health.watch(record, container);
      discovery.remountIn(record.name, container.process.pid, record.config.Command?.Mounts ?? []);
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
  await jobs.add("clean up removed volumes").attempt(() => volumes.restore());
  return { launcher, health, images, volumes, manager };
}
