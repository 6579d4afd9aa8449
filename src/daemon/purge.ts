import { join } from "node:path";
import { type Engine, serveHttp } from "../api/index.ts";
import { type Dirs, isWeftError, listDir, messageOf, runAll, socketPath, WeftError } from "../core/index.ts";
import { disconnectUsers, networkLossWarnings } from "../engines/index.ts";
import { peerUid } from "../linux/kernel/index.ts";
import type { EngineExecutor } from "../services/index.ts";
import { openForPurge, type PurgedHost } from "./open-host.ts";
import { assertNoForeignFiles, removeDir } from "./operations/offline-operations.ts";

interface PurgeOptions {
  /** Whether to delete named volumes too. */
  readonly volumes: boolean;
  /** Receives the {@link networkLossWarnings} before anything is removed. Throws to cancel the purge. */
  readonly confirm: (warnings: readonly string[]) => Promise<void>;
  /** Called for each resource that could not be removed from an engine, a plugin or the cluster. */
  readonly onLeftover: (message: string) => void;
  /** Receives the warnings about host settings that stay because other software may depend on them. */
  readonly warn: (warnings: readonly string[]) => Promise<void>;
}

/** How long to wait for an engine to stop a task before force-removing the task. */
const stopTimeoutMs = 90_000;

/**
 * Removes all containers, images and networks, restores the host settings that weft changed, and deletes both
 * directories. Returns the path of the volumes that were kept, if any. Throws CONTROLLER_RUNNING,
 * DIRECTORY_NOT_OWNED and CLUSTER_IN_USE before removing anything. After any other error, the store is kept
 * so that the purge can be retried.
 */
export async function purgeHost(dirs: Dirs, options: PurgeOptions): Promise<string | undefined> {
  assertNoForeignFiles(dirs);
  const { onLeftover } = options;
  const host = await openForPurge(dirs, onLeftover);
  const { service, controller, node, log, config } = host;
  try {
    if (node.isQuorumMember)
      throw new WeftError(
        "CLUSTER_IN_USE",
        "this manager still counts toward the cluster's quorum. Run weft up and weft cluster leave first",
      );
    const engines = await service.engines.engines();
    await options.confirm(await networkLossWarnings(engines, service.host.containers({}, { all: true })));
    // Podman's network plugin calls the API to disconnect a container.
    const server = await serveHttp(service, {
      socketPath: socketPath(dirs.run),
      group: config.group,
      log,
      peerUid,
    });
    await removeWorkloads(host, engines, options).finally(() => server.close(0));
    if (options.volumes)
      for (const { Name } of service.volumes.volumes({})) await host.executors.runtime.removeVolume(Name);
    await service.images.pruneImages({ all: true });
    await options.warn(await controller.purge());
  } finally {
    await host.close();
  }
  const volumes = join(dirs.root, "volumes");
  const keep = !options.volumes && listDir(volumes).length > 0;
  for (const dir of [dirs.root, dirs.run]) await removeDir(dir, keep ? "volumes" : undefined);
  return keep ? volumes : undefined;
}

/** Removes all containers and leaves the cluster. Engine and manager errors go to `onLeftover`. */
async function removeWorkloads(
  { service, manager, node, executors }: PurgedHost,
  engines: readonly Engine[],
  { onLeftover, warn }: PurgeOptions,
): Promise<void> {
  const report = (what: string) => (error: unknown) => onLeftover(`${what}: ${messageOf(error)}`);
  if (engines.length > 0)
    await removeTasks(executors.engine).catch(report("cannot remove service tasks from the engine"));
  for (const engine of engines)
    await disconnectUsers(engine).catch(report(`cannot disconnect the containers in ${engine.Name}`));
  await manager.removeAll();
  for (const { Name } of engines)
    await service.engines
      .removeEngine(Name, { force: true })
      .then(({ Warnings }) => warn(Name === "podman" ? Warnings : [])) // a stopped Docker is reported above
      .catch(report(`cannot remove weft's networks from ${Name}`));
  // Leave the cluster last, because leaving makes the managers start this node's tasks elsewhere.
  await node.decommission().catch((error: unknown) => {
    if (isWeftError(error, "NODE_CLONED") || isWeftError(error, "NODE_REMOVED")) return; // not a member
    onLeftover(`cannot leave the cluster (${messageOf(error)}). Run weft node rm on a manager`);
  });
}

/**
 * Stops each task gracefully, to protect its volume data, and then removes it. Runs serially because Docker
 * 20.10 miscounts endpoints if many containers stop concurrently.
 */
export async function removeTasks(executor: Pick<EngineExecutor, "tasks" | "find">): Promise<void> {
  const steps = (await executor.tasks()).map((task) => async () => {
    const container = await executor.find(task);
    await container?.stop(AbortSignal.timeout(stopTimeoutMs)).catch(() => {}); // remove() kills it instead
    await container?.remove();
  });
  await runAll("remove tasks", steps);
}
